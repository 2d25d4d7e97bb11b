module github.com/valise-mail/valise

go 1.27.0

// Tests unpack earlier releases there, while other go commands may be listing "./...".
ignore ./bin

require (
	filippo.io/age v1.4.0 // node keys and the organisation's secrets, sealed with a passphrase
	fyne.io/systray v1.12.3 // the desktop app's icon and menu, without cgo
	github.com/PlakarKorp/go-cdc-chunkers v1.1.0 // content-defined chunks (gear table and its tests)
	github.com/RaduBerinde/btreemap v0.0.0-20260105202824-d3184786f603 // the differences between a ledger and the later state
	github.com/alexbrainman/sspi v0.0.0-20250919150558-7d374ff0d59e // logging in to a proxy with the Windows login, without cgo
	github.com/anishathalye/porcupine v1.3.1 // tests: linearizability of the ledger
	github.com/atotto/clipboard v0.1.4 // the desktop app's "Copy link"
	github.com/boombuler/barcode v1.2.0 // the QR code for an authenticator app; pquerna/otp needs it too
	github.com/cloudsoda/go-smb2 v0.0.0-20261105190815-95be04a983b8 // reading a file server's share for "valise import"
	github.com/cloudsoda/sddl v0.0.0-20261105185302-1c8f96799263 // needed by go-smb2; tests set Windows ACLs with it
	github.com/cockroachdb/pebble/v2 v2.1.7 // on-disk state, log and block index; tests inject faults through its vfs package
	github.com/coreos/go-oidc/v3 v3.22.0 // verifying OpenID Connect ID tokens
	github.com/coreos/go-systemd/v22 v22.8.0 // readiness and watchdog messages for systemd
	github.com/d--j/go-milter v0.10.1 // the milter protocol (emersion/go-milter stops at version 2: no progress, no leading blanks)
	github.com/elimity-com/scim v0.0.0-20260728105928-2641426a1539 // SCIM routing, schemas and validation
	github.com/emersion/go-imap/v2 v2.0.0-beta.9 // IMAP errors, and an independent client and server for tests
	github.com/emersion/go-message v0.18.2 // unpacking saved messages for the scanners, which lie below package mailgw
	github.com/emersion/go-sasl v0.0.0-20241020182733-b788ff22d5a6 // AUTH PLAIN
	github.com/emersion/go-smtp v0.26.1 // the submission port
	github.com/fxamacker/cbor/v2 v2.10.0 // records, tokens, manifests
	github.com/gabriel-vasile/mimetype v1.4.17 // recognising the archives that scanners may not read
	github.com/go-jose/go-jose/v4 v4.1.9 // the signing keys of ID tokens
	github.com/go-ldap/ldap/v3 v3.4.15
	github.com/go-webauthn/webauthn v0.18.2 // passkeys
	github.com/godbus/dbus/v5 v5.2.4 // desktop notifications
	github.com/gogs/chardet v0.0.0-20211120154057-b7413eaefb8f // recognising character sets; wlynxg/chardet lacks Windows-1250
	github.com/google/go-cmp v0.7.0 // tests
	github.com/hanwen/go-fuse/v2 v2.12.1 // the mount; tests use its posixtest package
	github.com/hashicorp/go-hclog v1.6.3 // required by the API of raft, libp2p or Bitswap
	github.com/hashicorp/golang-lru/v2 v2.0.7 // bounded caches
	github.com/hashicorp/raft v1.8.0 // the ledger
	github.com/ipfs/boxo v0.43.0 // Bitswap, the fallback when fetching from one node at a time fails
	github.com/ipfs/go-block-format v0.2.4 // required by the API of raft, libp2p or Bitswap
	github.com/ipfs/go-cid v0.6.2 // content addresses
	github.com/ipfs/go-datastore v0.9.2 // required by the API of raft, libp2p or Bitswap
	github.com/ipfs/go-ipld-format v0.6.4 // required by the API of raft, libp2p or Bitswap
	github.com/ipld/go-car/v2 v2.17.0 // tests: checking that packs and streams are valid CAR files
	github.com/klauspost/compress v1.21.1 // HTTP compression, and text in the search index
	github.com/libp2p/go-libp2p v0.55.0 // the network between nodes
	github.com/libp2p/go-libp2p-kad-dht v0.43.1 // finding replicas that the ledger does not list
	github.com/libp2p/go-yamux/v5 v5.1.0 // required by the API of raft, libp2p or Bitswap
	github.com/mholt/acmez/v3 v3.2.0 // certificates; x/crypto/acme cannot name the certificate that an order replaces
	github.com/minio/minio-go/v7 v7.4.1 // S3-compatible object stores
	github.com/multiformats/go-multiaddr v0.16.1 // addresses of nodes
	github.com/multiformats/go-multihash v0.3.0 // content addresses
	github.com/multiformats/go-multistream v0.6.1 // required by the API of raft, libp2p or Bitswap
	github.com/pelletier/go-toml/v2 v2.4.3 // strict parsing of the configuration file
	github.com/pires/go-proxyproto v0.16.0 // the PROXY protocol of load balancers
	github.com/pquerna/otp v1.5.0 // the codes of authenticator apps
	github.com/prometheus/client_golang v1.25.0 // /metrics
	github.com/quic-go/quic-go v0.67.0 // required by the API of raft, libp2p or Bitswap
	github.com/richardlehane/mscfb v1.0.10 // the container of Outlook messages and older Office files
	github.com/rogpeppe/go-internal v1.16.0 // tests: command scripts
	github.com/santhosh-tekuri/jsonschema/v6 v6.0.3 // tests: validating responses against the OpenAPI document
	github.com/scim2/filter-parser/v2 v2.3.1 // the filters and paths in the API of elimity-com/scim
	github.com/segmentio/asm v1.2.1 // SIMD base64
	github.com/spf13/cobra v1.10.2 // shell completion
	github.com/veraison/go-cose v1.3.0 // tokens
	github.com/yaronf/httpsign v0.7.2 // RFC 9421 signatures on requests between partners
	github.com/yuin/goldmark v1.8.8 // previews of Markdown
	github.com/zalando/go-keyring v0.2.9 // storing a client's token in the system keyring
	github.com/zeebo/blake3 v0.3.0 // deriving chunk keys
	go.etcd.io/bbolt v1.5.1 // sync state; it does no background work, and reports a full disk as an ordinary error
	golang.org/x/crypto v0.62.0 // argon2id: passwords
	golang.org/x/image v0.49.0 // thumbnails: scaling, WebP
	golang.org/x/mod v0.44.0 // comparing the versions of releases
	golang.org/x/net v0.65.0 // host names in addresses (IDNA), and HTML
	golang.org/x/oauth2 v0.38.0 // OAuth for mail servers that do not accept passwords
	golang.org/x/sync v0.25.0
	golang.org/x/sys v0.51.0 // peer credentials of the admin socket
	golang.org/x/term v0.49.0 // passwords from the terminal
	golang.org/x/text v0.45.0 // mail character sets and Unicode normalisation
	golang.org/x/time v0.16.0 // rate limits for partners and handshakes
)

require (
	filippo.io/hpke v0.4.0 // indirect
	github.com/Azure/go-ntlmssp v0.1.1 // indirect
	github.com/BurntSushi/toml v1.6.0 // indirect
	github.com/DataDog/zstd v1.5.7 // indirect
	github.com/RaduBerinde/axisds v0.1.0 // indirect
	github.com/benbjohnson/clock v1.3.5 // indirect
	github.com/beorn7/perks v1.0.1 // indirect
	github.com/cespare/xxhash/v2 v2.3.0 // indirect
	github.com/cockroachdb/crlib v0.0.0-20260823170307-44ef894cf300 // indirect
	github.com/cockroachdb/errors v1.14.0 // indirect
	github.com/cockroachdb/logtags v0.0.0-20241215232642-bb51bb14a506 // indirect
	github.com/cockroachdb/redact v1.1.8 // indirect
	github.com/cockroachdb/swiss v0.0.0-20260820225851-333444432258 // indirect
	github.com/cockroachdb/tokenbucket v0.0.0-20250429170803-42689b6311bb // indirect
	github.com/cskr/pubsub v1.0.2 // indirect
	github.com/danieljoos/wincred v1.2.3 // indirect
	github.com/davidlazar/go-crypto v0.0.0-20200604182044-b73af7476f6c // indirect
	github.com/decred/dcrd/dcrec/secp256k1/v4 v4.4.1 // indirect
	github.com/dunglas/httpsfv v1.1.2 // indirect
	github.com/dustin/go-humanize v1.1.0 // indirect
	github.com/evanw/esbuild v0.28.2 // indirect
	github.com/fatih/color v1.19.0 // indirect
	github.com/filecoin-project/go-clock v0.1.0 // indirect
	github.com/gammazero/chanqueue v1.1.3 // indirect
	github.com/gammazero/deque v1.2.6 // indirect
	github.com/geoffgarside/ber v1.2.0 // indirect
	github.com/getsentry/sentry-go v0.50.1 // indirect
	github.com/go-asn1-ber/asn1-ber v1.5.8 // indirect
	github.com/go-logr/logr v1.4.4 // indirect
	github.com/go-logr/stdr v1.2.2 // indirect
	github.com/go-viper/mapstructure/v2 v2.6.0 // indirect
	github.com/go-webauthn/x v0.3.1 // indirect; later versions do not compile with webauthn v0.18.2
	github.com/gogo/protobuf v1.3.2 // indirect
	github.com/golang-jwt/jwt/v5 v5.5.0 // indirect
	github.com/golang/snappy v1.0.0 // indirect
	github.com/google/go-tpm v0.9.8 // indirect
	github.com/google/gopacket v1.1.19 // indirect
	github.com/google/uuid v1.6.0 // indirect
	github.com/hashicorp/go-immutable-radix v1.3.1 // indirect
	github.com/hashicorp/go-metrics v0.7.0 // indirect
	github.com/hashicorp/go-msgpack/v2 v2.1.5 // indirect
	github.com/hashicorp/go-uuid v1.0.4 // indirect
	github.com/hashicorp/golang-lru v1.0.2 // indirect
	github.com/huin/goupnp v1.3.1 // indirect
	github.com/inconshreveable/mousetrap v1.1.0 // indirect
	github.com/ipfs/bbloom v0.1.0 // indirect
	github.com/ipfs/go-cidutil v0.1.2 // indirect
	github.com/ipfs/go-dsqueue v0.2.0 // indirect
	github.com/ipfs/go-ipfs-pq v0.0.4 // indirect
	github.com/ipfs/go-ipld-cbor v0.3.0 // indirect
	github.com/ipfs/go-log/v2 v2.9.2 // indirect
	github.com/ipfs/go-metrics-interface v0.3.0 // indirect
	github.com/ipfs/go-peertaskqueue v0.8.3 // indirect
	github.com/ipld/go-ipld-prime v0.24.0 // indirect
	github.com/jackpal/go-nat-pmp v1.1.1 // indirect
	github.com/jbenet/go-temp-err-catcher v0.1.0 // indirect
	github.com/jcmturner/aescts/v2 v2.0.0 // indirect
	github.com/jcmturner/dnsutils/v2 v2.0.0 // indirect
	github.com/jcmturner/gofork v1.7.6 // indirect
	github.com/jcmturner/goidentity/v6 v6.0.1 // indirect
	github.com/jcmturner/gokrb5/v8 v8.4.4 // indirect
	github.com/jcmturner/rpc/v2 v2.0.3 // indirect
	github.com/klauspost/cpuid/v2 v2.4.2 // indirect
	github.com/klauspost/crc32 v1.3.0 // indirect
	github.com/koron/go-ssdp v0.9.2 // indirect
	github.com/kr/pretty v0.3.1 // indirect
	github.com/kr/text v0.2.0 // indirect
	github.com/lestrrat-go/dsig v1.5.1 // indirect
	github.com/lestrrat-go/jwx/v4 v4.10.0 // indirect
	github.com/lestrrat-go/option/v3 v3.0.0-alpha1 // indirect
	github.com/libp2p/go-buffer-pool v0.1.0 // indirect
	github.com/libp2p/go-cidranger v1.1.0 // indirect
	github.com/libp2p/go-flow-metrics v0.3.0 // indirect
	github.com/libp2p/go-libp2p-asn-util v0.4.1 // indirect
	github.com/libp2p/go-libp2p-kbucket v0.9.0 // indirect
	github.com/libp2p/go-libp2p-record v0.3.1 // indirect
	github.com/libp2p/go-libp2p-routing-helpers v0.7.5 // indirect
	github.com/libp2p/go-msgio v0.3.0 // indirect
	github.com/libp2p/go-netroute v0.4.0 // indirect
	github.com/libp2p/go-reuseport v0.4.0 // indirect
	github.com/marten-seemann/tcp v0.0.0-20210406111302-dfbc87cc63fd // indirect
	github.com/mattn/go-colorable v0.1.17 // indirect
	github.com/mattn/go-isatty v0.0.24 // indirect
	github.com/mikioh/tcpinfo v0.0.0-20190314235526-30a79bb1804b // indirect
	github.com/mikioh/tcpopt v0.0.0-20190314235656-172688c1accc // indirect
	github.com/minio/crc64nvme v1.1.1 // indirect
	github.com/minio/md5-simd v1.1.2 // indirect
	github.com/minio/minlz v1.3.3 // indirect
	github.com/minio/sha256-simd v1.0.1 // indirect
	github.com/mr-tron/base58 v1.3.1 // indirect
	github.com/multiformats/go-base32 v0.1.0 // indirect
	github.com/multiformats/go-base36 v0.2.0 // indirect
	github.com/multiformats/go-multiaddr-dns v0.6.0 // indirect
	github.com/multiformats/go-multiaddr-fmt v0.1.0 // indirect
	github.com/multiformats/go-multibase v0.3.0 // indirect
	github.com/multiformats/go-multicodec v0.10.0 // indirect
	github.com/multiformats/go-varint v0.1.0 // indirect
	github.com/munnerz/goautoneg v0.0.0-20191010083416-a7dc8b61c822 // indirect
	github.com/nationallibraryofnorway/whatwg-url v0.9.2 // indirect
	github.com/pandatix/go-abnf v0.6.0 // indirect
	github.com/pbnjay/memory v0.0.0-20210728143218-7b4eea64cf58 // indirect
	github.com/petar/GoLLRB v0.0.0-20210522233825-ae3b015fd3e9 // indirect
	github.com/philhofer/fwd v1.2.1 // indirect
	github.com/pkg/errors v0.9.1 // indirect
	github.com/polydawn/refmt v0.90.1 // indirect
	github.com/prometheus/client_model v0.6.3 // indirect
	github.com/prometheus/common v0.75.0 // indirect
	github.com/prometheus/procfs v0.23.0 // indirect
	github.com/q-uint/parser v0.3.1 // indirect
	github.com/q-uint/xsd-datetime v1.0.0 // indirect
	github.com/richardlehane/msoleps v1.0.6 // indirect
	github.com/rs/xid v1.6.0 // indirect
	github.com/spaolacci/murmur3 v1.1.0 // indirect
	github.com/spf13/pflag v1.1.0 // indirect
	github.com/tinylib/msgp v1.6.5 // indirect
	github.com/whyrusleeping/cbor v0.0.0-20171005072247-63513f603b11 // indirect
	github.com/whyrusleeping/cbor-gen v0.3.1 // indirect
	github.com/whyrusleeping/go-keyspace v0.0.0-20160322163242-5b898ac5add1 // indirect
	github.com/x448/float16 v0.8.4 // indirect
	github.com/zeebo/xxh3 v1.2.1 // indirect
	go.opentelemetry.io/auto/sdk v1.2.2 // indirect
	go.opentelemetry.io/otel v1.48.0 // indirect
	go.opentelemetry.io/otel/log v1.48.0 // indirect
	go.opentelemetry.io/otel/metric v1.48.0 // indirect
	go.opentelemetry.io/otel/trace v1.48.0 // indirect
	go.uber.org/multierr v1.11.0 // indirect
	go.uber.org/zap v1.28.0 // indirect
	go.yaml.in/yaml/v3 v3.0.6 // indirect
	golang.org/x/exp v0.0.0-20261211212107-2c960c75c82f // indirect
	golang.org/x/exp/typeparams v0.0.0-20261113113407-e3970619a1a4 // indirect
	golang.org/x/tools v0.54.0 // indirect
	golang.org/x/xerrors v0.0.0-20240903120638-7835f813f4da // indirect
	gonum.org/v1/gonum v0.18.0 // indirect
	google.golang.org/protobuf v1.36.12 // indirect
	gopkg.in/ini.v1 v1.68.0 // indirect
	honnef.co/go/tools v0.8.2 // indirect
	lukechampine.com/blake3 v1.5.3 // indirect
)

tool (
	github.com/evanw/esbuild/cmd/esbuild
	honnef.co/go/tools/cmd/staticcheck
)

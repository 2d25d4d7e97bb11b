//go:build external

package install

import (
	"strconv"
	"testing"

	"github.com/valise-mail/valise/testnet/internal/proctest"
)

// The generated configuration works with third-party software. Prometheus accepts the alerts and the dashboard's
// queries, which use only existing metrics. The node takes the client address from HAProxy's PROXY header, nginx
// accepts its snippet, and a link can be downloaded through Caddy.
func TestGeneratedConfigSnippets(t *testing.T) {
	t.Parallel()
	script := setUpScript + haproxyScript + prometheusScript + nginxScript + caddyScript + mailServerScript
	proctest.RunScript(t, proctest.PublicTempDir(t), script,
		"BASE="+strconv.Itoa(proctest.FreePorts(t)), "PROXY="+strconv.Itoa(proctest.FreePorts(t)))
}

// The scripts below run one after the other in one shell, which stops at the first failing command. The node's data
// directory is n. "says TEXT COMMAND" fails unless the command prints TEXT.

// setUpScript names the ports, and creates a node that requires the PROXY protocol.
const setUpScript = `
	node_smtp=$BASE node_files=$((BASE + 1)) node_metrics=$((BASE + 3))
	haproxy_smtp=$PROXY haproxy_files=$((PROXY + 1))
	nginx_https=$((PROXY + 2))
	caddy_https=$((PROXY + 3)) caddy_http=$((PROXY + 4))

	$VALISE init --org example.org --site berlin --dir n --listen-base $BASE \
		--public-files https://files.example.org --public-app https://app.example.org
	sed -i "s,^proxy-protocol = .*,proxy-protocol = ['127.0.0.1/32']," n/valise.toml`

// haproxyScript starts the node behind HAProxy, which pretends that its clients are remote.
const haproxyScript = `
	cat >haproxy.cfg <<-END
		defaults
			mode tcp
			timeout connect 5s
			timeout client 30s
			timeout server 30s
		listen mail
			bind 127.0.0.1:$haproxy_smtp
			tcp-request connection set-src ipv4(192.0.2.7)
			server node 127.0.0.1:$node_smtp send-proxy
		listen files
			bind 127.0.0.1:$haproxy_files
			tcp-request connection set-src ipv4(192.0.2.8)
			server node 127.0.0.1:$node_files send-proxy-v2
	END
	$VALISE serve --dir n 2>log &
	node_pid=$!
	haproxy -db -f haproxy.cfg &
	haproxy_pid=$!
	trap "kill $node_pid $haproxy_pid; wait" EXIT

	# A request works through HAProxy, but not directly.
	until $VALISE status --dir n && curl -fs -H 'Host: files.example.org' 127.0.0.1:$haproxy_files/robots.txt; do
		kill -0 $node_pid
		sleep 0.1
	done
	if curl -fs -H 'Host: files.example.org' 127.0.0.1:$node_files/robots.txt; then false; fi

	# The node offers no AUTH, because only local clients may log in without TLS.
	curl -sv smtp://127.0.0.1:$haproxy_smtp 2>replies || true
	grep '^< 250' replies
	if grep AUTH replies; then false; fi`

const prometheusScript = `
	$VALISE config alerts --dir n >alerts.yml
	$VALISE config dashboard --dir n >dashboard.json

	# Turn the dashboard queries into rules, so that promtool can check them too.
	{
		echo 'groups: [{name: panels, rules: ['
		sed -n 's/^ *"expr": \(.*\),$/{record: panel, expr: \1},/p' dashboard.json
		echo ']}]'
	} >panels.yml
	says '17 rules found' promtool check rules alerts.yml
	says '22 rules found' promtool check rules --lint none panels.yml

	# The node exports every metric that they use.
	curl -fs 127.0.0.1:$node_metrics/metrics >metrics
	for metric in $(grep -oh 'valise_[a-z_]*' alerts.yml dashboard.json); do
		grep "^$metric\({.*}\)\? -\?[0-9]" metrics
	done
	grep '^valise_ready 1' metrics`

// nginxScript checks the snippet with "nginx -t", after giving it a local certificate and port.
const nginxScript = `
	openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
		-keyout valise.key -out valise.pem
	{
		echo "pid $PWD/pid; events {} http { access_log off;"
		$VALISE config nginx --dir n | sed "s,/etc/ssl,$PWD,; s/listen 443/listen 127.0.0.1:$nginx_https/"
		echo '}'
	} >nginx.conf
	nginx -t -e stderr -c $PWD/nginx.conf`

// caddyScript downloads a link through Caddy, which forwards to HAProxy because of the PROXY protocol.
const caddyScript = `
	cat >Caddyfile <<-END
		{
			admin off
			local_certs
			skip_install_trust
			default_bind 127.0.0.1
			https_port $caddy_https
			http_port $caddy_http
		}
	END
	$VALISE config caddy --dir n | sed "s/:$node_files /:$haproxy_files /" >>Caddyfile
	caddy run 2>caddy.log &
	caddy_pid=$!
	trap "kill $node_pid $haproxy_pid $caddy_pid; wait" EXIT

	# The metrics file serves as sample content.
	$VALISE account add --dir n ann@example.org
	link=$($VALISE put --dir n --account ann@example.org metrics | sed -n 's/^Link: *//p')
	until curl -fsk --connect-to ::127.0.0.1:$caddy_https -o got "$link"; do
		kill -0 $caddy_pid
		sleep 0.1
	done
	cmp got metrics`

const mailServerScript = `
	# At first, these commands print the mail filters that valise.toml needs.
	$VALISE config postfix --dir n >filters.toml
	$VALISE config dovecot --dir n >>filters.toml
	cat filters.toml >>n/valise.toml

	# With the filters in place, they print the settings for the mail servers.
	says 'content_filter=valise:unix:valise/out' $VALISE config postfix --dir n
	says 'virtual_transport = lmtp:unix:valise/in' $VALISE config dovecot --dir n
	says 'need a restart: mail.filter' $VALISE reload --dir n`

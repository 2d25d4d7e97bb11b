package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cloudsoda/go-smb2"
	"golang.org/x/sync/errgroup"

	"github.com/valise-mail/valise/internal/base/errhint"
	"github.com/valise-mail/valise/internal/base/errkind"
)

// SMBPrefix starts the location of a share.
const SMBPrefix = "smb://"

const (
	wantedInfo = smb2.OwnerSecurityInformation | smb2.GroupSecurityInformation | smb2.DACLSecurityInformation

	parallelDescriptors = 32 // in each listing
)

// A share keeps requests for more than 64 KiB apart from all others. Such a request needs several credits, and the server rejects it
// if it has too few (MS-SMB2, section 3.3.5.2.5). go-smb2 shortens a read to the credits that are free, but not Readdir or
// File.Stat. So each listing has a connection to itself, and File.Stat is never called. Nor is ReaddirPlus, which omits the
// entries that it cannot open.
type share struct {
	prefix      string // smb://HOST/SHARE
	root        string
	connections []*connection    // the first reads all files
	listers     chan *connection // those of the others that are idle

	mu    sync.Mutex
	acls  aclCache
	names map[sid]Principal
}

// OpenSMB logs in to smb://HOST[:PORT]/SHARE[/FOLDER] with NTLM. login is USER, DOMAIN\USER or USER@DOMAIN.
func OpenSMB(ctx context.Context, location, login, password string) (Source, error) {
	host, rest, _ := strings.Cut(strings.TrimPrefix(location, SMBPrefix), "/")
	shareName, folder, _ := strings.Cut(rest, "/")
	if host == "" || shareName == "" || strings.Contains(host, "@") { // the error must not repeat a password
		return nil, errhint.Add(errkind.Invalidf("invalid SMB location"), "write smb://HOST/SHARE, and name the account with --user")
	}
	s := &share{
		prefix:  strings.ToLower(SMBPrefix + host + "/" + shareName),
		listers: make(chan *connection, ParallelLists), acls: aclCache{}, names: map[sid]Principal{},
	}
	s.root = s.prefix + strings.TrimSuffix(path.Clean("/"+folder), "/")
	a := account{address: host, share: shareName, user: login, password: password}
	if _, _, err := net.SplitHostPort(host); err != nil {
		a.address = net.JoinHostPort(strings.Trim(host, "[]"), "445")
	}
	if domain, user, ok := strings.Cut(login, `\`); ok {
		a.domain = domain
		a.user = user
	}

	for i := range 1 + ParallelLists {
		session, err := a.logIn(ctx)
		if err != nil && len(s.listers) > 0 { // the server may limit the number of connections
			break
		}
		if err != nil {
			s.Close()
			return nil, fmt.Errorf("open %s as %s: %w", s.prefix, login, err)
		}
		s.connections = append(s.connections, &connection{account: a, current: session})
		if i > 0 {
			s.listers <- s.connections[i]
		}
	}
	return s, nil
}

func (s *share) Close() error {
	for _, c := range s.connections {
		c.close()
	}
	return nil
}

// relative returns an entry's path in the share.
func (s *share) relative(e Entry) (string, error) {
	if strings.Contains(e.Path, `\`) { // the server would open another file
		return "", errors.New("its name contains a backslash, which SMB cannot express; rename it on the server")
	}
	return strings.TrimPrefix(strings.TrimPrefix(e.Path, s.prefix), "/"), nil
}

func (s *share) Root(ctx context.Context) (Entry, error) {
	root := Entry{Path: s.root, Note: "the alternate data streams of its files can be neither listed nor imported"}
	name, err := s.relative(root)
	if err != nil {
		return root, err
	}
	err = s.connections[0].do(ctx, func(ctx context.Context, session *session) (err error) {
		root.FileInfo, err = stat(ctx, session, name)
		if err != nil {
			return err
		}
		root.ACL, err = s.readACL(ctx, session, root)
		return err
	})
	return root, err
}

func (s *share) List(ctx context.Context, folder Entry) (entries []Entry, err error) {
	var lister *connection
	select {
	case lister = <-s.listers:
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	defer func() { s.listers <- lister }()

	err = lister.do(ctx, func(ctx context.Context, session *session) (err error) {
		entries, err = s.readDir(ctx, session, folder)
		if err != nil {
			return err
		}
		var queries errgroup.Group
		queries.SetLimit(parallelDescriptors)
		queryCtx, cancel := context.WithCancel(ctx)
		defer cancel()
		for i := range entries {
			queries.Go(func() (err error) {
				entries[i].ACL, err = s.readACL(queryCtx, session, entries[i])
				if isLost(err) {
					cancel()
				}
				return err
			})
		}
		return queries.Wait()
	})
	if err != nil {
		return nil, err
	}
	slices.SortFunc(entries, func(a, b Entry) int { return strings.Compare(a.Path, b.Path) })
	return entries, nil
}

// mangledName matches what Samba shows instead of a name that Windows forbids (smb.conf(5), "mangled names").
var mangledName = regexp.MustCompile(`^[A-Z0-9_-]{6}~[A-Z0-9](\.[^.a-z]{1,3})?$`)

func (s *share) readDir(ctx context.Context, session *session, folder Entry) (entries []Entry, err error) {
	dir, err := s.open(ctx, session, folder)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	const pageSize = 1024
	for {
		page, err := dir.file.Readdir(pageSize)
		if err == io.EOF {
			return entries, nil
		}
		if err != nil {
			return nil, err
		}
		for _, info := range page {
			e := Entry{FileInfo: clampTime(info), Path: folder.Path + "/" + info.Name()}
			if mangledName.MatchString(info.Name()) {
				e.Note = "the server seems to show this short name instead of one that Windows forbids"
			}
			entries = append(entries, e)
		}
	}
}

// clampTime repairs a time outside the years 1678 to 2262, for which go-smb2's count of nanoseconds has overflowed. A valid count is
// a multiple of 100, and an earlier time has gained 2^64.
func clampTime(info fs.FileInfo) fs.FileInfo {
	stat := info.(*smb2.FileStat)
	switch stat.LastWriteTime.Nanosecond() % 100 {
	case 0:
	case 1 << 64 % 100:
		stat.LastWriteTime = time.Unix(0, 0)
	default:
		stat.LastWriteTime = time.Unix(0, math.MaxInt64)
	}
	return stat
}

func stat(ctx context.Context, session *session, name string) (fs.FileInfo, error) {
	info, err := session.files.WithContext(ctx).Stat(name)
	if err != nil {
		return nil, err
	}
	return clampTime(info), nil
}

// readACL fails if the session is lost or no names can be looked up. That may be temporary, so it must not decide where a file goes.
func (s *share) readACL(ctx context.Context, session *session, e Entry) (*ACL, error) {
	name, err := s.relative(e)
	if err != nil {
		return &ACL{Problem: err.Error()}, nil
	}
	descriptor, err := session.files.WithContext(ctx).SecurityInfoRaw(name, wantedInfo)
	if isLost(err) {
		return nil, err
	}
	if err != nil {
		return &ACL{Problem: "read permissions: " + err.Error()}, nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	var lookupErr error
	acl := s.acls.get(fmt.Sprint(e.IsDir(), string(descriptor)), func() (*ACL, error) {
		return parseDescriptor(descriptor, e.IsDir(), func(id sid) (p Principal, err error) {
			p, lookupErr = s.principal(ctx, session, id)
			return p, lookupErr
		})
	})
	return acl, lookupErr
}

func (s *share) principal(ctx context.Context, session *session, id sid) (Principal, error) {
	if p, ok := s.names[id]; ok {
		return p, nil
	}
	lsa, err := session.pipes.WithContext(ctx).OpenFile("lsarpc", os.O_RDWR, 0o666)
	if err != nil {
		return Principal{}, fmt.Errorf("look up the name of %s: %w", id, err)
	}
	defer lsa.Close()
	name, isUser, err := lookUpSID(lsa, id)
	if err != nil {
		return Principal{}, fmt.Errorf("look up the name of %s: %w", id, err)
	}

	text := id.String()
	if !strings.HasPrefix(text, "S-1-5-21-") && !strings.HasPrefix(text, "S-1-22-") && name != "" {
		// A built-in group such as Administrators must not be matched with a group in Valise by its name.
		name += " (" + text + ")"
	}
	isEveryone := everyoneSIDs.MatchString(text)
	isRoot := strings.HasSuffix(name, `\root`) // with a password in Samba, it has an ordinary SID
	s.names[id] = Principal{
		Name: cmp.Or(name, text), Group: name != "" && !isUser || isEveryone || strings.HasPrefix(text, "S-1-22-2-"),
		Everyone: isEveryone, System: isRoot || administratorSIDs.MatchString(text) || serviceSIDs.MatchString(text),
	}
	return s.names[id], nil
}

func (s *share) Open(ctx context.Context, file Entry) (f File, err error) {
	err = s.connections[0].do(ctx, func(_ context.Context, session *session) error { // the file outlives that context
		opened, err := s.open(ctx, session, file)
		if err == nil {
			f = opened
		}
		return err
	})
	return f, err
}

func (s *share) open(ctx context.Context, session *session, e Entry) (*smbFile, error) {
	name, err := s.relative(e)
	if err != nil {
		return nil, err
	}
	ctx, cancel := session.bind(ctx)
	f := &smbFile{
		session: session, cancel: cancel, remaining: e.Size(),
		stat: func() (fs.FileInfo, error) { return stat(ctx, session, name) },
	}
	f.file, err = session.files.WithContext(ctx).Open(name)
	if err != nil {
		cancel()
		return nil, err
	}
	return f, nil
}

// An smbFile fails when the server stops responding.
type smbFile struct {
	file      *smb2.File
	stat      func() (fs.FileInfo, error)
	cancel    context.CancelFunc
	session   *session
	remaining int64 // of the listed size
}

func (f *smbFile) Read(p []byte) (int, error) {
	defer f.session.await()()
	n, err := f.file.Read(p)
	f.remaining -= int64(n)
	if err == nil && n < len(p) && f.remaining == 0 {
		err = io.EOF // saves a round trip
	}
	return n, err
}

func (f *smbFile) Stat() (fs.FileInfo, error) {
	defer f.session.await()()
	return f.stat()
}

func (f *smbFile) Close() error {
	defer f.cancel()
	defer f.session.await()()
	return f.file.Close()
}

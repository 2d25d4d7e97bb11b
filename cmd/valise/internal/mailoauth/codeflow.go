package mailoauth

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"
)

// The browser is redirected to loopback (RFC 8252, section 7.3). The port is fixed, so that it can be registered with a
// provider and forwarded over SSH.
const (
	redirectPort = "47475"
	redirectAddr = "127.0.0.1:" + redirectPort
)

// codeFlow runs the authorization code grant with PKCE (RFC 7636).
func (p Prompter) codeFlow(ctx context.Context, prov provider) (*oauth2.Token, error) {
	state := oauth2.GenerateVerifier()
	verifier := oauth2.GenerateVerifier()
	page := prov.AuthCodeURL(state, append(prov.authOptions, oauth2.S256ChallengeOption(verifier))...)
	fmt.Fprintf(p.Out,
		"Ask the mailbox's owner to open this page and allow access:\n\n  %s\n\n"+
			"If the browser then fails to load a URL that starts with %s, copy that whole URL, and paste it here.\n",
		page, prov.RedirectURL)

	query, err := p.awaitRedirect(ctx, prov.RedirectURL, state)
	if err != nil {
		return nil, err
	}
	if errorCode := query.Get("error"); errorCode != "" {
		return nil, providerError(errorCode, query.Get("error_description"))
	}
	if query.Get("state") != state || query.Get("code") == "" {
		return nil, errors.New("that URL is incomplete or belongs to a different attempt; run the command again")
	}
	return prov.Exchange(ctx, query.Get("code"), oauth2.VerifierOption(verifier))
}

// awaitRedirect returns the query of the redirect, as soon as the browser delivers it or the user pastes it.
func (p Prompter) awaitRedirect(ctx context.Context, redirectURL, state string) (url.Values, error) {
	ctx, cancelPrompt := context.WithCancel(ctx)
	defer cancelPrompt()
	delivered := make(chan url.Values, 1)
	if p.Listen != nil {
		listener, err := p.Listen("tcp", redirectAddr)
		if err != nil {
			fmt.Fprintf(p.Out, "You must paste the URL, because the browser cannot deliver it: %v\n", err)
		} else {
			stop := serveRedirect(listener, state, func(query url.Values) {
				select {
				case delivered <- query:
				default: // the page was loaded twice
				}
				cancelPrompt()
			})
			defer stop()
		}
	}

	text, err := p.ReadLine(ctx, "URL: ")
	if len(delivered) > 0 {
		return <-delivered, nil
	}
	if err != nil {
		return nil, err
	}
	text = strings.TrimSpace(text)
	pasted, err := url.Parse(text)
	if err != nil || !strings.HasPrefix(text, redirectURL) {
		return nil, fmt.Errorf("the URL must start with %s", redirectURL)
	}
	return pasted.Query(), nil
}

// serveRedirect calls deliver with the query of each request that has the given state. stop closes the listener.
func serveRedirect(listener net.Listener, state string, deliver func(url.Values)) (stop func()) {
	server := &http.Server{
		ReadHeaderTimeout: providerTimeout,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			query := r.URL.Query()
			if query.Get("state") != state {
				http.Error(w, "This URL belongs to a different attempt.", http.StatusBadRequest)
				return
			}
			fmt.Fprintln(w, "You can close this page. Valise shows the result in the terminal.")
			deliver(query)
		}),
	}
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(listener) })
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		_ = server.Shutdown(ctx) // let the page reach the browser
		server.Close()
		serving.Wait()
	}
}

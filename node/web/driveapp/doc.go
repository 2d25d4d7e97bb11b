// Package driveapp serves the web app in which users work with their files, and the navigation frame around all pages for
// logged-in users. See docs/user/web.md for its features, and docs/benchmarks.md for measurements.
//
// The server renders a table of links and an upload form, which work without JavaScript. The script replaces them, and
// from then on uses only /api/v1, with the login cookie.
//
// # Routes
//
//   - GET /drive and /drive/ID list a folder, or one of the views recent, shared, trash and search?q=. They accept the
//     parameters path, at, trash and select. A file's id redirects to its folder.
//   - POST /drive/ID stores the files of a form. The web app manifest declares it as a share target for phones, so no
//     service worker is needed.
//   - POST /drive/ID/edit returns a secret URL for an office application. See package officeedit.
//   - GET /drive/ID/VERSION/FORM redirects to a preview on the files server. See package preview.
//
// # The script
//
// The script directory holds TypeScript without any library. "make page" bundles it and the style directory into
// assets. The bundle is committed, so that "go build" needs no other tools, and "make lint-web" fails if it is out of
// date. It targets Chromium 116, Firefox 125 and Safari 16.4. The tests use Chromium, and the essential flows also run
// in Firefox and WebKitGTK.
//
// node/web/script has the modules that the app shares with the recipients' upload page: the client for resumable
// uploads, and the API's types, which "make page" generates from openapi.json.
//
// state.ts holds the displayed state, and the page's components subscribe to it. Actions only send requests. Their
// results arrive through the change feed (live.ts), like other users' changes, so there is one path into the list.
//
//   - Changes are fetched by long polling, because server-sent events would hide why a request failed. A hidden tab
//     stops polling, and catches up from its cursor.
//   - In a long list, every entry has a row with its name, so that the browser's search finds it. Only rows near the
//     viewport are laid out, get their other cells, and have their activity fetched.
//   - Uploads (script/upload) above 2 MiB are resumable. Each names the version that it replaces; if that has changed,
//     both files are kept. Unfinished uploads are saved in IndexedDB, with up to 256 MiB of their content. A lock
//     determines which tab owns them.
//   - The page has no rules about who has access. access.ts shows the node's answer, and accesschange.ts requests a preview
//     of an action, and asks first if that has warnings.
//   - Package sent renders its own page, and loads the same script through WithScript. Only sent.ts is mounted there.
//   - Links are copied through clipboard.ts, which starts to write during the click, and shows every failure.
//   - Requests name their account in the Valise-Account header, so an open page never acts for a user who logged in
//     later.
//   - Failed requests are retried under the same host name, so failover works if public.app resolves to several nodes.
//     The cookie would not be sent to another name.
//   - Texts come from the message catalogue (internal/i18n), not from the bundle. The server prepends one language's
//     "drive." messages to it, so rewording needs no "make page". The details of an unexpected error stay in English.
//   - Markup is never built from strings. The content security policy allows one script, by nonce, and requires Trusted
//     Types.
package driveapp

// Keeps the elements with the attribute data-live up to date. The app answers each request once its state has changed.

/** @param {Document} page */
const liveElements = page =>
  new Map([...page.querySelectorAll('[data-live]')].map(element => [element.getAttribute('data-live'), element]))

// The HTML that each element was made from. Comparing with the element itself would close what the user has expanded.
const sources = new Map([...liveElements(document)].map(([name, element]) => [name, element.outerHTML]))

// Once a conflict is settled, the next one moves under the pointer, and must not get the second half of a double click.
const settleTime = 800
let problemsShownAt = performance.now()
document.addEventListener('click', event => {
  const isDecision = event.target instanceof Element && event.target.closest('.alert button')
  if (isDecision && event.isTrusted && performance.now() - problemsShownAt < settleTime) event.preventDefault()
})

/** @param {Document} fresh */
function update(fresh) {
  document.title = fresh.title
  const shown = liveElements(document)
  for (const [name, element] of liveElements(fresh)) {
    if (sources.get(name) === element.outerHTML) continue
    sources.set(name, element.outerHTML)
    shown.get(name)?.replaceWith(element)
    if (name === 'problems') problemsShownAt = performance.now()
  }
}

async function follow() {
  const url = new URL(location.href)
  let version = document.body.dataset.version
  while (version) {
    url.searchParams.set('after', version)
    const response = await fetch(url)
    if (response.redirected) return location.reload()
    if (!response.ok) throw new Error(response.statusText)
    const fresh = new DOMParser().parseFromString(await response.text(), 'text/html')
    if (fresh.documentElement.lang !== document.documentElement.lang) return location.reload()
    update(fresh)
    version = fresh.body.dataset.version
    await new Promise(resolve => setTimeout(resolve, 500))
    // A browser has only six connections to the app, which tabs in the background must not use up.
    if (document.hidden) await new Promise(resolve => document.addEventListener('visibilitychange', resolve, { once: true }))
  }
}

// Leaving the page also fails the request, so the message waits a moment.
follow().catch(() => setTimeout(() => document.getElementById('disconnected')?.removeAttribute('hidden'), 2000))

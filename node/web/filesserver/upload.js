// Uploads the chosen files one after another. An upload resumes after a network failure, and after the page is
// reopened and the same file is chosen again. The texts come from the form's data attributes.
import { readDropped } from '../script/dropped'
import { isReadable, uploadResumably } from '../script/resumable'

{
  const partSize = 32 << 20
  const maxRetries = 60
  const noteFileName = 'Note.txt'
  const systemFiles = /^(\.DS_Store|Thumbs\.db|desktop\.ini)$/
  const endpoint = `${location.pathname.replace(/\/$/, '')}/files`
  const form = /** @type {HTMLFormElement} */ (document.getElementById('upload'))
  const chooser = /** @type {HTMLInputElement} */ (document.getElementById('files'))
  const folderChooser = /** @type {HTMLInputElement} */ (document.getElementById('folder'))
  const folderButton = /** @type {HTMLElement} */ (document.getElementById('choose-folder'))
  const note = /** @type {HTMLTextAreaElement} */ (document.getElementById('note'))
  const list = /** @type {HTMLElement} */ (document.getElementById('queue'))
  const outcome = /** @type {HTMLElement} */ (document.getElementById('outcome'))
  const rowTemplate = /** @type {HTMLTemplateElement} */ (document.getElementById('row'))

  /** @typedef {{file: File, path: string}} Item A file, and the path of its folder if that was chosen. */
  /** @typedef {Item & {row: HTMLElement, id: string | null, stop: AbortController}} Job */
  /** The files that have not been received yet. @type {Set<Job>} */
  const pending = new Set()
  let running = false

  /** @param {string} name */
  const text = name => form.dataset[name] ?? ''
  /** @param {Job} job @param {string} selector */
  const part = (job, selector) => /** @type {HTMLElement} */ (job.row.querySelector(selector))
  /** @param {Item} item */
  const isOversized = ({ file }) => file.size > Number(form.dataset.maxFileBytes ?? Infinity)
  /** @param {Item} item */
  const nameOf = ({ file, path }) => (path ? `${path}/${file.name}` : file.name)
  /** @param {Item} item */
  const storageKey = item => JSON.stringify([endpoint.slice(-20), nameOf(item), item.file.size, item.file.lastModified])

  /** Storage may be blocked, and then uploads only resume while the page is open. @param {() => void} action */
  const withStorage = action => {
    try {
      action()
    } catch {}
  }

  /** @param {Job} job @param {string | null} id */
  const remember = (job, id) => {
    job.id = id
    withStorage(() => (id ? localStorage.setItem(storageKey(job), id) : localStorage.removeItem(storageKey(job))))
  }

  /**
   * Sends a request and decodes the response. It rejects with the request, whose status is 0 after a network failure.
   * @param {Job} job @param {string} method @param {string} url @param {Record<string, string>} headers
   * @param {Blob} [body]
   */
  const send = (job, method, url, headers = {}, body) =>
    new Promise((resolve, reject) => {
      const request = new XMLHttpRequest()
      request.open(method, url)
      for (const [name, value] of Object.entries(headers)) request.setRequestHeader(name, value)
      request.upload.onprogress = ({ loaded }) =>
        part(job, 'progress').setAttribute('value', String((Number(headers['Upload-Offset']) + loaded) / job.file.size))
      request.onloadend = () => (request.status >= 200 && request.status < 300 ? resolve(request.responseText) : reject(request))
      job.stop.signal.onabort = () => request.abort()
      request.send(body)
    }).then(json => json && JSON.parse(json))

  /** @param {Job} job @param {() => void} onFullPart */
  const transfer = (job, onFullPart) => {
    const from = String(new FormData(form).get('from') ?? '')
    const query = `?${new URLSearchParams({ path: job.file.name, folder: job.path, from })}`
    return uploadResumably(
      { endpoint, query, size: job.file.size, maxPartBytes: partSize, id: job.id, onStart: id => remember(job, id) },
      {
        request: (method, url, headers) => send(job, method, url, headers),
        async patch(url, headers, start, end) {
          part(job, 'p').textContent = text('uploading')
          const entry = await send(job, 'PATCH', url, headers, job.file.slice(start, end))
          if (end - start === partSize) onFullPart()
          return entry
        },
      },
    )
  }

  /** A proxy may have replaced the response. @param {string} json */
  const problemCode = json => {
    try {
      return JSON.parse(json).code
    } catch {}
  }

  /** Returns the name of the text that describes the result. @param {Job} job */
  const upload = async job => {
    if (isOversized(job)) return 'oversized'
    for (let failures = 0; failures < maxRetries && !job.stop.signal.aborted; failures++) {
      if (!(await isReadable(job.file))) return 'unreadable'
      try {
        await transfer(job, () => (failures = 0))
        return 'received'
      } catch (error) {
        const { status, responseText } = /** @type {XMLHttpRequest} */ (error)
        if (status === 422 && problemCode(responseText) === 'unscannable') return 'unscannable'
        const reason = { 401: 'denied', 403: 'denied', 413: 'large', 422: 'rejected' }[status]
        if (reason) return reason
      }
      part(job, 'p').textContent = text('retrying')
      await new Promise(resolve => setTimeout(resolve, Math.min(500 * 2 ** failures, 15_000)))
    }
    return 'failed'
  }

  /** @param {Job} job */
  const remove = job => {
    job.stop.abort()
    job.row.remove()
    pending.delete(job)
    // If this fails, the server discards the upload later.
    if (job.id) send(job, 'DELETE', `${endpoint}/${job.id}`).catch(() => {})
    remember(job, null)
    chooser.required = !pending.size
    chooser.focus()
  }

  /** @param {Item[]} items */
  const add = items => {
    const queued = new Set([...pending].map(storageKey))
    for (const item of items) {
      if (queued.has(storageKey(item)) || (item.path && systemFiles.test(item.file.name))) continue
      const row = /** @type {HTMLElement} */ (rowTemplate.content.firstElementChild?.cloneNode(true))
      /** @type {Job} */
      const job = { ...item, row, id: null, stop: new AbortController() }
      withStorage(() => (job.id = localStorage.getItem(storageKey(item))))
      part(job, 'bdi').textContent = nameOf(item)
      part(job, 'progress').ariaLabel = nameOf(item)
      part(job, 'button').onclick = () => remove(job)
      if (isOversized(item)) {
        part(job, 'p').textContent = text('oversized')
        row.className = 'failed'
      }
      pending.add(job)
      list.append(row)
    }
    chooser.value = ''
    folderChooser.value = ''
    chooser.required = !pending.size
    outcome.textContent = ''
  }

  /** @param {HTMLInputElement} input */
  const addChosen = input =>
    add(Array.from(input.files ?? [], file => ({ file, path: file.webkitRelativePath.replace(/\/?[^/]*$/, '') })))

  /** The note becomes a text file, which is uploaded and retried like the others. */
  const addNote = () => {
    if (note.value.trim()) add([{ file: new File([`${note.value.trim()}\n`], noteFileName), path: '' }])
    note.value = ''
  }

  const uploadAll = async () => {
    running = true
    addNote()
    outcome.textContent = ''
    let anyReceived = false
    for (const job of pending) {
      part(job, 'progress').hidden = false
      const result = await upload(job)
      part(job, 'progress').hidden = true
      part(job, 'p').textContent = text(result)
      job.row.className = result === 'received' ? 'received' : 'failed'
      if (result !== 'received') continue
      anyReceived = true
      part(job, 'button').remove()
      remember(job, null)
      pending.delete(job)
      if (!pending.size) addNote() // it was written during the upload
    }
    if (pending.size || anyReceived) outcome.textContent = text(pending.size ? 'incomplete' : 'complete')
    chooser.required = !pending.size
    running = false
  }

  form.classList.add('scripted')
  form.onsubmit = event => {
    event.preventDefault()
    if (!running) void uploadAll()
  }
  chooser.onchange = () => addChosen(chooser)
  folderChooser.onchange = () => addChosen(folderChooser)
  folderButton.onclick = () => folderChooser.click()
  folderButton.hidden = false
  addEventListener('dragover', event => event.preventDefault())
  addEventListener('drop', event => {
    event.preventDefault()
    if (!event.dataTransfer) return
    readDropped(event.dataTransfer).then(
      tree => add(tree.files),
      () => (outcome.textContent = text('unreadable')),
    )
  })
  addEventListener('beforeunload', event => running && event.preventDefault())
}

// Uploads the chosen files with tus, one after another. An upload resumes after a network failure, and after the page is
// reopened and the same file is chosen again. The texts come from the form's data attributes.
{
  const partSize = 32 << 20
  const maxRetries = 60
  const endpoint = `${location.pathname.replace(/\/$/, '')}/files`
  const form = /** @type {HTMLFormElement} */ (document.getElementById('upload'))
  const chooser = /** @type {HTMLInputElement} */ (document.getElementById('files'))
  const list = /** @type {HTMLElement} */ (document.getElementById('queue'))
  const outcome = /** @type {HTMLElement} */ (document.getElementById('outcome'))
  const rowTemplate = /** @type {HTMLTemplateElement} */ (document.getElementById('row'))

  /** @typedef {{file: File, row: HTMLElement, id: string | null, stop: AbortController}} Job */
  /** The files that have not been received yet. @type {Set<Job>} */
  const pending = new Set()
  let running = false

  /** @param {string} name */
  const text = name => form.dataset[name] ?? ''
  /** @param {Job} job @param {string} selector */
  const part = (job, selector) => /** @type {HTMLElement} */ (job.row.querySelector(selector))
  /** @param {File} file */
  const storageKey = file => JSON.stringify([endpoint.slice(-20), file.name, file.size, file.lastModified])

  /** Storage may be blocked, and then uploads only resume while the page is open. @param {() => void} action */
  const withStorage = action => {
    try {
      action()
    } catch {}
  }

  /** @param {Job} job @param {string | null} id */
  const remember = (job, id) => {
    job.id = id
    withStorage(() => (id ? localStorage.setItem(storageKey(job.file), id) : localStorage.removeItem(storageKey(job.file))))
  }

  /**
   * Sends a tus request. It rejects with the status, which is 0 after a network failure.
   * @param {Job} job @param {string} method @param {string} url @param {Record<string, string | number>} headers
   * @param {Blob} [body]
   * @returns {Promise<XMLHttpRequest>}
   */
  const send = (job, method, url, headers = {}, body) =>
    new Promise((resolve, reject) => {
      const request = new XMLHttpRequest()
      request.open(method, url)
      for (const [name, value] of Object.entries({ 'Tus-Resumable': '1.0.0', ...headers })) {
        request.setRequestHeader(name, String(value))
      }
      request.upload.onprogress = ({ loaded }) =>
        part(job, 'progress').setAttribute('value', String((Number(headers['Upload-Offset']) + loaded) / job.file.size))
      request.onloadend = () => (request.status >= 200 && request.status < 300 ? resolve(request) : reject(request.status))
      job.stop.signal.onabort = () => request.abort()
      request.send(body)
    })

  /** Returns the response that has the upload's current offset. @param {Job} job */
  const startOrResume = async job => {
    if (job.id) {
      try {
        return await send(job, 'HEAD', `${endpoint}/${job.id}`)
      } catch (status) {
        if (status !== 404) throw status
      }
    }
    const query = new URLSearchParams({ path: job.file.name, from: String(new FormData(form).get('from') ?? '') })
    const response = await send(job, 'POST', `${endpoint}?${query}`, { 'Upload-Length': job.file.size })
    remember(job, JSON.parse(response.responseText).id)
    return response
  }

  /** @param {Job} job @param {() => void} onProgress */
  const transfer = async (job, onProgress) => {
    for (let response = await startOrResume(job); ; onProgress()) {
      const offset = Number(response.getResponseHeader('Upload-Offset'))
      if (offset >= job.file.size) return
      part(job, 'p').textContent = text('uploading')
      const headers = { 'Upload-Offset': offset, 'Content-Type': 'application/offset+octet-stream' }
      response = await send(job, 'PATCH', `${endpoint}/${job.id}`, headers, job.file.slice(offset, offset + partSize))
    }
  }

  /** A dropped folder, or a file that has changed since it was chosen, cannot be read. @param {File} file */
  const isReadable = file =>
    (file.size ? file.slice(0, 1) : file).arrayBuffer().then(
      () => true,
      () => false,
    )

  /** Returns the name of the text that describes the result. @param {Job} job */
  const upload = async job => {
    for (let failures = 0; failures < maxRetries && !job.stop.signal.aborted; failures++) {
      if (!(await isReadable(job.file))) return 'unreadable'
      try {
        await transfer(job, () => (failures = 0))
        return 'received'
      } catch (status) {
        const reason = { 401: 'denied', 403: 'denied', 413: 'large', 422: 'rejected' }[Number(status)]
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

  /** @param {FileList | null | undefined} files */
  const add = files => {
    const queued = new Set([...pending].map(job => storageKey(job.file)))
    for (const file of Array.from(files ?? []).filter(f => !queued.has(storageKey(f)))) {
      const row = /** @type {HTMLElement} */ (rowTemplate.content.firstElementChild?.cloneNode(true))
      /** @type {Job} */
      const job = { file, row, id: null, stop: new AbortController() }
      withStorage(() => (job.id = localStorage.getItem(storageKey(file))))
      part(job, 'bdi').textContent = file.name
      part(job, 'progress').ariaLabel = file.name
      part(job, 'button').onclick = () => remove(job)
      pending.add(job)
      list.append(row)
    }
    chooser.value = ''
    chooser.required = !pending.size
    outcome.textContent = ''
  }

  const uploadAll = async () => {
    running = true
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
  chooser.onchange = () => add(chooser.files)
  addEventListener('dragover', event => event.preventDefault())
  addEventListener('drop', event => {
    event.preventDefault()
    add(event.dataTransfer?.files)
  })
  addEventListener('beforeunload', event => running && event.preventDefault())
}

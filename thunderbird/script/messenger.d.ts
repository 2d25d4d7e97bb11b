// The subset of Thunderbird's extension API that the add-on uses.
interface Listeners<T> {
  addListener(listener: T): void
}

interface CloudAccount {
  id: string
  name: string
}

interface CloudFile {
  id: number
  name: string
  data: File
}

interface CloudResponse {
  url?: string
  error?: string
  aborted?: boolean
  templateInfo?: { download_expiry_date: { timestamp: number } }
}

/** A message that is being written. Each recipient is a text such as "Ann <ann@example.org>". */
interface ComposeDetails {
  subject?: string
  body?: string
  plainTextBody?: string
  to: string[]
  cc: string[]
  bcc: string[]
}

interface Tab {
  id: number
}

declare const messenger: {
  cloudFile: {
    getAllAccounts(): Promise<CloudAccount[]>
    updateAccount(id: string, changes: { configured: boolean }): Promise<unknown>
    onAccountDeleted: Listeners<(id: string) => void>
    onFileUpload: Listeners<(account: CloudAccount, file: CloudFile, tab: Tab) => Promise<CloudResponse>>
    onFileUploadAbort: Listeners<(account: CloudAccount, file: number) => void>
    onFileRename: Listeners<(account: CloudAccount, file: number, name: string, tab: Tab) => Promise<CloudResponse>>
    onFileDeleted: Listeners<(account: CloudAccount, file: number) => Promise<void>>
  }
  compose: {
    getComposeDetails(tab: number): Promise<ComposeDetails>
    onBeforeSend: Listeners<(tab: Tab, details: ComposeDetails) => Promise<{ cancel?: boolean }>>
    onAfterSend: Listeners<(tab: Tab, result: { error?: string }) => Promise<void>>
  }
  notifications: { create(options: { type: 'basic'; title: string; message: string }): Promise<string> }
  i18n: { getMessage(name: string): string; getUILanguage(): string }
  storage: {
    local: {
      get(key: string): Promise<Record<string, unknown>>
      set(values: object): Promise<void>
      remove(key: string): Promise<void>
    }
    onChanged: Listeners<() => void>
  }
  tabs: {
    query(filter: { active: boolean; currentWindow: boolean }): Promise<Tab[]>
    executeScript(tab: number, script: { code: string }): Promise<unknown[]>
  }
  windows: { openDefaultBrowser(url: string): Promise<void> }
}

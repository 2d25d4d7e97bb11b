// The subset of the API's types that the app uses. node/api/openapi.json has the full definitions.

export interface Entry {
  id: string
  parent?: string
  name: string
  path?: string
  folder?: boolean
  shared?: boolean
  /** The id of the shared folder that contains the entry, if any. */
  drive?: string
  size: number
  version?: number
  cid?: string
  changed?: string
  /** The modification time on the device that stored the file. */
  modified?: string
  executable?: boolean
  deleted?: string
  /** Set only for a file that is shared individually with the user. */
  may?: Access
  owner?: string
}

export type Access = 'read' | 'write' | 'manage'

/**
 * One operation of a batch update. `make` is the path of a folder to create; `move`, `delete` and `undelete` are entry
 * ids. `in` and `name` give the destination, and `if` is the CID that the file must still have.
 */
export type Step = Partial<Record<'make' | 'move' | 'delete' | 'undelete' | 'in' | 'name' | 'if', string>>

/** One page of a folder's children. `next` is the cursor for the following page. */
export interface Listing {
  entry: Entry
  entries: Entry[]
  next?: string
}

export interface SearchResult {
  entries: Entry[]
  more?: boolean
}

export interface BatchResult {
  entries: Entry[]
  /** The number of links that no longer serve the deleted files. */
  links?: number
  /** The recipients of those links. */
  to?: string[]
  /** The users and groups who had access to the deleted files through a shared folder. */
  members?: string[]
}

export interface Change extends Entry {
  what: 'changed' | 'gone'
  by: string
}

export interface Changes {
  changes: Change[]
  cursor: string
  /** Set if the cursor is no longer valid and the client must reload the list. */
  anew?: string
}

/** Who last modified an entry, how many links it has, and who has it open. */
export interface Activity {
  id: string
  by?: string
  links?: number
  open?: string[]
  others_links?: number
  favourite?: boolean
  members?: number
  editor?: boolean
}

export interface StorageUsage {
  stored: number
  quota?: number
}

export interface SharedFolder extends Entry, StorageUsage {
  may: Access
  new?: boolean
}

/** The user's shared folders, and the storage usage of the user's own account. */
export interface SharedOverview extends StorageUsage {
  folders: SharedFolder[]
}

export interface Member {
  name?: string
  address: string
  may: Access
  /** Set if the address has since been reassigned to another account. */
  former?: boolean
  /** Set if the address has no account yet. */
  pending?: boolean
}

export interface RemainingAccess {
  address: string
  may: Access
  group?: string
}

export interface MembersChanged {
  remaining?: RemainingAccess[]
  remaining_files?: string[]
}

export interface Version {
  version: number
  cid: string
  size: number
  created: string
  by: string
  name?: string
}

/** One recipient's use of a link. A download starts from the link's page; a fetch requests the file directly. */
export interface LinkUsage {
  who: string
  /** The partner organisation that served the file, if any. */
  through?: string
  opened: number
  opened_at: string
  downloaded_at?: string
  fetched_at?: string
  viewed_at?: string
}

export interface Link {
  link: string
  to: string[]
  created: string
  expires?: string
  files: { file: string; name: string; folder?: boolean; limit?: number; taken?: number; uses: LinkUsage[] }[]
  password?: boolean
  locked?: boolean
  notify?: boolean
  max_expiry?: string
  file_request?: boolean
  upload_limit?: number
  uploaded_files?: number
}

export interface LinkDetails extends Link {
  editable: boolean
  url?: string
  unheard?: string[]
}

export interface NewLinks {
  links: [{ link: string; reused?: boolean }]
}

export interface SendResult {
  refused?: { address: string; why: string }[]
}

export interface UploadState {
  id: string
  offset: number
  entry?: Entry
}

/** A link into a shared folder, as its members see it. */
export interface FolderLink {
  link: string
  sender: string
  created: string
  path: string
  file_request?: boolean
}

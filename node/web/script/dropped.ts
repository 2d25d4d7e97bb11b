// Reads the files and folders that are dropped on a page.

/** Files and folders to upload. All paths are folder paths relative to the target folder, which itself is "". */
export interface FileTree {
  files: { file: File; path: string }[]
  folders: string[]
}

/**
 * Collects dropped or pasted files recursively. Call it synchronously in the event handler: the browser empties the
 * DataTransfer afterwards.
 */
export async function readDropped(data: DataTransfer) {
  const tree: FileTree = { files: [], folders: [] }
  const walk = async (entry: FileSystemEntry, parentPath: string) => {
    if (entry.isFile) {
      const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject))
      tree.files.push({ path: parentPath, file })
      return
    }
    const path = parentPath ? `${parentPath}/${entry.name}` : entry.name
    const reader = (entry as FileSystemDirectoryEntry).createReader()
    tree.folders.push(path)
    // readEntries returns one batch per call, and an empty batch at the end.
    while (true) {
      const batch = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject))
      if (!batch.length) return
      await Promise.all(batch.map(child => walk(child, path)))
    }
  }
  const items = [...data.items].map(item => ({ entry: item.webkitGetAsEntry(), file: item.getAsFile() }))
  for (const { entry, file } of items) {
    if (entry?.isDirectory) {
      await walk(entry, '')
    } else if (file) {
      tree.files.push({ file, path: '' })
    }
  }
  return tree
}

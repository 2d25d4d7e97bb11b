package api

// ChunkKeys are the keys with which a client splits files into chunks and computes the chunks' names for one drive. See
// package node/storage/blockstore.
type ChunkKeys struct {
	Cut  []byte `json:"cut"`  // key that determines the chunk boundaries
	Name []byte `json:"name"` // key for computing chunk names
}

// MaxChunkNames is the maximum number of chunk names in one request.
const MaxChunkNames = 32_000

// ChunkNames lists the chunks of a file on the client.
type ChunkNames struct {
	Names [][]byte `json:"names"` // 16 bytes each
}

// KnownChunks lists the chunks that the drive already has, and that need not be uploaded.
type KnownChunks struct {
	Chunks []KnownChunk `json:"chunks"`
}

// A ChunkBatch asks for the known chunks of many files at once.
type ChunkBatch struct {
	Files []FileChunkNames `json:"files"`
}

// FileChunkNames is one file of a ChunkBatch.
type FileChunkNames struct {
	ID string `json:"id"` // of the file to replace, or of the folder for a new one
	ChunkNames
}

// KnownChunkBatch has one result for each file of a ChunkBatch, in the same order.
type KnownChunkBatch struct {
	Files []KnownChunks `json:"files"` // empty if a request for that file alone would fail
}

// A KnownChunk locates a chunk's bytes in the drive.
type KnownChunk struct {
	Name    []byte `json:"name"`
	File    string `json:"file"`
	Version uint32 `json:"version"`
	Offset  int64  `json:"offset"`
}

// MaxListedChunks is the maximum number of chunks that are listed for a version. It covers about 100 GB.
const MaxListedChunks = 100_000

// VersionChunks lists a version's chunks, so that a client can download only those that it lacks. Keys do not reproduce
// the chunk names of content that was stored under an older key or copied from another drive.
type VersionChunks struct {
	CID    string    `json:"cid"`
	Keys   ChunkKeys `json:"keys"`
	Chunks []Chunk   `json:"chunks"` // in order, from the first
}

// A Chunk is a byte range of a version.
type Chunk struct {
	Name []byte `json:"name"`
	Size int64  `json:"size"`
}

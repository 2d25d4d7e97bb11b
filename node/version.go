package node

// Version is the release version of Valise.
const Version = "0.3.0"

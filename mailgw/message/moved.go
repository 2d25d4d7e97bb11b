package message

// Part is Attachment.
//
// Deprecated: use Attachment.
type Part = Attachment

package authz

// A Role is what a credential makes of its holder. Never renumber.
type Role uint8

// The roles. The zero Role may do nothing.
const (
	Member   Role = 1 // a session or device token of a logged-in account
	Sender   Role = 2 // an app password: a mail program, an add-on
	Receiver Role = 3 // a link token
)

// String returns the role in a word.
func (r Role) String() string {
	switch r {
	case Member:
		return "member"
	case Sender:
		return "sender"
	case Receiver:
		return "receiver"
	}
	return "nobody"
}

// An Op is something to do.
type Op uint8

// The operations.
const (
	List   Op = 1 // see names, sizes, dates
	Get    Op = 2 // read bytes
	Put    Op = 3 // add a file
	Choose Op = 4 // put an existing file into a message, which grants it to the message's receivers
	Change Op = 5 // rename, move, replace, remove
	Share  Op = 6 // grant, otherwise than by a message
	Revoke Op = 7 // take grants back
	lastOp    = Revoke
)

// An Object is what it is done to: always within the reach of the one credential that asks.
type Object uint8

// The objects.
const (
	Drive       Object = 1 // the account's own space, everything in it but the attachments container
	Attachments Object = 2 // the account's attachments container
	Granted     Object = 3 // the files of the grant that the presented token names
	Grants      Object = 4 // the list of what the account has granted, and the messages it went out with
	lastObject         = Grants
)

// The organisation's own objects. No role reaches them without an office.
const (
	People     Object = 64 // all accounts, and what they log in with
	AuditTrail Object = 65 // who did what
	Messages   Object = 66 // those that went out with links, as they were sent
	Nodes      Object = 67 // how they are, who is one, and how much they hold
)

// May says whether a role may do op to an object of its own. It is the one table; what is not in it is refused,
// and what a role may not List does not exist for it.
func May(role Role, op Op, object Object) bool {
	switch role {
	case Member:
		switch object {
		case Drive, Attachments:
			return op >= List && op <= lastOp
		case Grants:
			return op == List || op == Get || op == Revoke
		}
	case Sender:
		return object == Attachments && (op == List || op == Put || op == Choose)
	case Receiver:
		return object == Granted && (op == List || op == Get)
	}
	return false
}

// MayInOffice is the other half of the table: what an office adds, for objects of the organisation. It counts for log-ins of
// the account alone: who holds an app password or a link of an administrator's administers nothing. No office opens
// anybody's files, but an auditor what was sent to others, in the message it went with; and who keeps accounts does not read in the same
// office what was written about that.
func MayInOffice(role Role, office Office, op Op, object Object) bool {
	if role != Member {
		return false
	}
	switch object {
	case People:
		return op == List && office&allOffices != 0 || (op == Put || op == Change) && office&Administrator != 0
	case Nodes:
		return (op == List || op == Change) && office&Administrator != 0
	case AuditTrail, Messages:
		return (op == List || op == Get) && office&Auditor != 0
	}
	return false
}

package replication

import "context"

// An Interceptor lets a test decide the order in which Updates commit.
type Interceptor interface {
	// BeforeCommit is called for each attempt of an Update, after its function has run and before its reads are
	// validated. It may run other Updates. An error fails the Update, which has then changed nothing.
	BeforeCommit(ctx context.Context) error
	// BatchWrites returns the number of written keys at which HasCapacity becomes false, or 0 for no such limit.
	BatchWrites() int
}

// Intercept passes all Updates of this replica through i, or through nothing if that is nil.
func (db *DB) Intercept(i Interceptor) {
	if i == nil {
		db.interceptor.Store(nil)
		return
	}
	db.interceptor.Store(&i)
}

func (db *DB) beforeCommit(ctx context.Context) error {
	if i := db.interceptor.Load(); i != nil {
		return (*i).BeforeCommit(ctx)
	}
	return nil
}

func (db *DB) batchWrites() int {
	if i := db.interceptor.Load(); i != nil {
		return (*i).BatchWrites()
	}
	return 0
}

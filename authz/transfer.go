package authz

// PassGrant gives a grant to a colleague, who becomes its sender. Its subject was only for the previous owner, and is erased.
func PassGrant(rw ReadWriter, id GrantID, to AccountID, sender Address) error {
	if err := TransferGrant(rw, id, to); err != nil {
		return err
	}
	g, err := LoadGrant(rw, id)
	if err != nil {
		return err
	}
	g.Sender = sender
	if err := save(rw, GrantKey(id), &g); err != nil {
		return err
	}

	s, err := LoadSentMessage(rw, g.SentMessage)
	if isNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	s.From, s.Subject, s.Names = sender, nil, nil
	return save(rw, idKey(sentMessagePrefix, s.ID), &s)
}

// TransferGrant gives a grant and its sent-message record to another account. The link keeps working if that account
// has the grant's sender address, or had it formerly. It returns ErrGone if the account is being deleted.
func TransferGrant(rw ReadWriter, id GrantID, to AccountID) error {
	if _, err := loadUndeleted(rw, to); err != nil {
		return err
	}
	g, err := LoadGrant(rw, id)
	if err != nil {
		return err
	}
	rw.Delete(grantByAccountKey(&g))
	g.Account = to
	rw.Put(grantByAccountKey(&g), []byte{})
	if err := save(rw, GrantKey(id), &g); err != nil {
		return err
	}

	s, err := LoadSentMessage(rw, g.SentMessage)
	if isNotFound(err) || s.Account == to {
		return nil
	}
	if err != nil {
		return err
	}
	s.Account = to
	return save(rw, idKey(sentMessagePrefix, s.ID), &s)
}

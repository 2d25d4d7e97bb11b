package office

import (
	"context"

	"github.com/valise-mail/valise/internal/types/apitypes"
	"github.com/valise-mail/valise/node/api"
)

// mailProblems returns the warnings to show after a change that can stop mail. It examines every account.
func (p *Pages) mailProblems(ctx context.Context) []api.Finding {
	problems, _ := p.mailCheck.Refresh(p.checkMail(ctx)) // the overview reports an error
	return problems.Findings
}

// knownMailProblems is like mailProblems, but in a large organisation it returns the previous result.
func (p *Pages) knownMailProblems(ctx context.Context) []api.Finding {
	problems, _ := p.mailCheck.Get(p.checkMail(context.WithoutCancel(ctx)))
	return problems.Findings
}

func (p *Pages) checkMail(ctx context.Context) func() (*api.Checked, error) {
	return func() (*api.Checked, error) {
		checker, ok := p.config.Settings.(apitypes.MailChecker)
		if !ok {
			return &api.Checked{}, nil
		}
		problems, err := checker.MailProblems(ctx)
		return &problems, err
	}
}

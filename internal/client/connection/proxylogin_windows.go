package connection

import (
	"github.com/alexbrainman/sspi"
	"golang.org/x/sys/windows"
)

// An sspiLogin authenticates with the credentials of the user's Windows session.
type sspiLogin struct {
	context  *sspi.Context
	service  *uint16 // the proxy's service principal name
	maxToken uint32  // bytes
}

func systemLogin() loginFunc { return newSSPILogin }

// newSSPILogin relies on each scheme having the name of its security package.
func newSSPILogin(scheme, host string) (proxyLogin, error) {
	service, err := windows.UTF16PtrFromString("HTTP/" + host)
	if err != nil {
		return nil, err
	}
	info, err := sspi.QueryPackageInfo(scheme)
	if err != nil {
		return nil, err
	}
	credentials, err := sspi.AcquireCredentials("", scheme, sspi.SECPKG_CRED_OUTBOUND, nil)
	if err != nil {
		return nil, err
	}
	context := sspi.NewClientContext(credentials, sspi.ISC_REQ_CONNECTION)
	return &sspiLogin{context: context, service: service, maxToken: info.MaxToken}, nil
}

func (l *sspiLogin) next(challenge []byte) ([]byte, error) {
	describe := func(data []byte) *sspi.SecBufferDesc {
		buffers := make([]sspi.SecBuffer, 1)
		buffers[0].Set(sspi.SECBUFFER_TOKEN, data)
		return sspi.NewSecBufferDesc(buffers)
	}
	var input *sspi.SecBufferDesc
	if challenge != nil {
		input = describe(challenge)
	}
	token := make([]byte, l.maxToken)
	output := describe(token)

	status := l.context.Update(l.service, output, input)
	if status != sspi.SEC_E_OK && status != sspi.SEC_I_CONTINUE_NEEDED {
		return nil, status
	}
	return token[:output.Buffers.BufferSize], nil
}

func (l *sspiLogin) close() {
	_ = l.context.Release() // fails if the first step created no context
	_ = l.context.Cred.Release()
}

package connection

import (
	"errors"
	"strings"
	"unsafe"

	"golang.org/x/sys/windows"
)

// These constants and the structures below are defined in winhttp.h.
const (
	accessTypeNoProxy    = 1
	accessTypeNamedProxy = 3

	autoProxyAutoDetect = 1
	autoProxyConfigURL  = 2

	autoDetectDHCP = 1
	autoDetectDNS  = 2

	errWinHTTPLoginFailure = windows.Errno(12015)
)

// userProxyConfig is WINHTTP_CURRENT_USER_IE_PROXY_CONFIG.
type userProxyConfig struct {
	autoDetect                 int32
	scriptURL, proxies, bypass *uint16
}

// autoProxyOptions is WINHTTP_AUTOPROXY_OPTIONS.
type autoProxyOptions struct {
	flags, autoDetectFlags uint32
	scriptURL              *uint16
	_                      uintptr
	_                      uint32
	autoLogon              int32
}

// proxyInfo is WINHTTP_PROXY_INFO.
type proxyInfo struct {
	accessType      uint32
	proxies, bypass *uint16
}

var (
	winHTTP            = windows.NewLazySystemDLL("winhttp.dll")
	winHTTPUserConfig  = winHTTP.NewProc("WinHttpGetIEProxyConfigForCurrentUser")
	winHTTPOpen        = winHTTP.NewProc("WinHttpOpen")
	winHTTPSetTimeouts = winHTTP.NewProc("WinHttpSetTimeouts")
	winHTTPProxyForURL = winHTTP.NewProc("WinHttpGetProxyForUrl")
	winHTTPCloseHandle = winHTTP.NewProc("WinHttpCloseHandle")
	globalFree         = windows.NewLazySystemDLL("kernel32.dll").NewProc("GlobalFree")
)

// findSystemRoute is the routeFinder for the user's Internet settings. A configured script takes precedence over a detected
// one, and that over the manual proxy. A script that cannot be loaded or run is skipped.
func findSystemRoute(target string, report func(route)) {
	if winHTTP.Load() != nil {
		return
	}
	var config userProxyConfig
	if ok, _, _ := winHTTPUserConfig.Call(uintptr(unsafe.Pointer(&config))); ok == 0 {
		return // a service account has no such settings
	}
	defer free(config.scriptURL, config.proxies, config.bypass)
	report(windowsRoute(windows.UTF16PtrToString(config.proxies), windows.UTF16PtrToString(config.bypass), target))

	if config.scriptURL != nil {
		if r, err := runScript(target, autoProxyOptions{flags: autoProxyConfigURL, scriptURL: config.scriptURL}); err == nil {
			report(r)
			return
		}
	}
	if config.autoDetect != 0 {
		options := autoProxyOptions{flags: autoProxyAutoDetect, autoDetectFlags: autoDetectDHCP | autoDetectDNS}
		if r, err := runScript(target, options); err == nil {
			r.discovered = true
			report(r)
		}
	}
}

// runScript returns the route that a proxy auto-configuration (PAC) script chooses.
func runScript(target string, options autoProxyOptions) (route, error) {
	address, err := windows.UTF16PtrFromString("https://" + strings.TrimSuffix(target, ":443") + "/")
	if err != nil {
		return route{}, err
	}
	session, _, err := winHTTPOpen.Call(0, accessTypeNoProxy, 0, 0, 0)
	if session == 0 {
		return route{}, err
	}
	defer winHTTPCloseHandle.Call(session)
	const milliseconds = 10_000
	_, _, _ = winHTTPSetTimeouts.Call(session, milliseconds, milliseconds, milliseconds, milliseconds)

	info, err := proxyForURL(session, address, options)
	// Windows does not cache a script that it may log in for, so that is only a second attempt. A detected server could be
	// anyone's, and does not get the login.
	if errors.Is(err, errWinHTTPLoginFailure) && options.flags == autoProxyConfigURL {
		options.autoLogon = 1
		info, err = proxyForURL(session, address, options)
	}
	defer free(info.proxies, info.bypass)
	if err != nil || info.accessType != accessTypeNamedProxy {
		return route{}, err
	}
	r := windowsRoute(windows.UTF16PtrToString(info.proxies), windows.UTF16PtrToString(info.bypass), target)
	r.orDirect = true // the result lists only proxies, so it does not show whether the script ended with DIRECT
	return r, nil
}

func proxyForURL(session uintptr, address *uint16, options autoProxyOptions) (proxyInfo, error) {
	var info proxyInfo
	ok, _, err := winHTTPProxyForURL.Call(session,
		uintptr(unsafe.Pointer(address)), uintptr(unsafe.Pointer(&options)), uintptr(unsafe.Pointer(&info)))
	if ok == 0 {
		return proxyInfo{}, err
	}
	return info, nil
}

// free releases strings that WinHTTP has allocated.
func free(texts ...*uint16) {
	for _, text := range texts {
		if text != nil {
			_, _, _ = globalFree.Call(uintptr(unsafe.Pointer(text)))
		}
	}
}

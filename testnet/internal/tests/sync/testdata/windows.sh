# Syncs the folder w with the Windows client under Wine, and the folder l with the Linux client.
export WINEDEBUG=-all WINEDLLOVERRIDES=mscoree,mshtml=
windows() { wine valise.exe "$@" </dev/null; }
eventually() {
	for _ in $(seq 300); do
		if "$@" >/dev/null 2>&1; then return; fi
		sleep 0.2
	done
	windows status
	"$@"
}
same() { diff -r -x .valise "$@" w l; }
status_has() { windows status | grep "$1"; }

windows login --no-browser "$SITE"
./valise login --no-browser "$SITE"

echo '# Copying'
mkdir -p up/sub
echo 1 >up/sub/é.txt
head -c 20M /dev/urandom >up/large
windows cp -r up drive:
windows cp -r drive:up '.\down'
diff -r up down

echo '# Changes on both sides, without polling'
mkdir w l
windows sync w up &
windows_sync=$!
./valise sync l up &
eventually cmp up/large w/large
eventually same
echo 22 >w/sub/é.txt
eventually grep 22 l/sub/é.txt
echo 333 >l/sub/é.txt
eventually grep 333 w/sub/é.txt
mv w/sub w/moved
eventually grep 333 l/moved/é.txt
rm l/large
eventually same
eventually status_has 'is in sync'
test -z "$(status_has 'not watched')"

echo '# A path of over 260 characters'
long=$(printf '%0100d/%0100d/%0100d' 1 2 3)
mkdir -p l/$long
echo 1 >l/$long/file
eventually same
echo 22 >l/$long/file
eventually grep 22 w/$long/file

echo '# Names that differ only in case'
echo first >l/plan.txt
eventually same
mv l/plan.txt l/Plan.txt
eventually same
echo second >l/PLAN.txt
eventually sh -c './valise status | grep PLAN.txt'
mv l/PLAN.txt l/other.txt
eventually same
grep first w/Plan.txt

echo '# A file that another program has open is uploaded when it is closed'
mkfifo input
wine cmd /c 'findstr held >w\held.txt' <input &
exec 3>input
eventually status_has 'held.txt.*writing'
test ! -e l/held.txt
echo held >&3
exec 3>&-
eventually grep held l/held.txt

echo '# Such a file is replaced only after it is closed'
wine cmd /c '(echo x >opened & findstr nothing) >>w\held.txt' <input &
exec 3>input
eventually test -e opened
echo replaced >l/held.txt
eventually status_has held.txt
grep held w/held.txt
exec 3>&-
eventually grep replaced w/held.txt

echo '# Reserved names arrive under substitutes, and keep their names in the drive'
mkdir -p l/names/AUX
for name in CON AUX/nul.txt 'Re: offer.eml' 'dot.'; do echo 1 >"l/names/$name"; done
for name in CON_ AUX_/nul_.txt 'Re： offer.eml' 'dot._'; do eventually grep 1 "w/names/$name"; done
echo 22 >'w/names/Re： offer.eml'
eventually grep 22 'l/names/Re: offer.eml'
mv w/names/CON_ w/names/AUX_
eventually grep 1 l/names/AUX/CON
echo 333 >'w/names/typed： name'
eventually grep 333 'l/names/typed： name'
windows cp -r drive:up/names copied
grep 22 'copied/Re： offer.eml'

echo '# A folder with a custom icon is removed, and its files are not uploaded'
echo icon >w/names/Desktop.ini
wine attrib +r 'w\names'
eventually status_has 'is in sync'
test ! -e l/names/Desktop.ini
rm -r l/names
eventually same

echo '# A download keeps the attributes of the file that it replaces'
wine attrib +h 'w\held.txt'
echo again >l/held.txt
eventually grep again w/held.txt
eventually sh -c "wine attrib 'w\held.txt' | grep ' H '"

echo "# Excel's temporary file waits beside a lock file, and is never ignored"
touch 'w/~$book.xlsx'
echo 1 >w/20260305
eventually status_has '20260305.*temporary name'
test ! -e l/20260305
rm 'w/~$book.xlsx'
eventually same

echo '# The file system layer'
wine localfs.test.exe -test.run OnWindows </dev/null

echo '# There is no service, but a hint'
windows sync --service w 2>&1 | grep 'desktop app'

echo '# An edit that keeps the size and the modification time'
echo aaaa >w/vault
eventually same
touch -r w/vault date
echo bbbb 1<>w/vault
touch -r date w/vault
eventually grep bbbb l/vault

echo '# A new file or folder that reuses an index inherits nothing'
expect_file() { test "$(./valise cp drive:up/$1 -)" = "$2" && test "$(id_of $1)" = "$3"; }
id_of() { ./valise ls --json drive:up/$1 | grep -o '"id": *"[^"]*"' | head -1; }
mkdir w/old
echo Miller >w/offer
echo 1 >w/old/file
eventually same
offer=$(id_of offer)
mv w/offer recycled
echo 'for Taylor' >recycled
mv recycled w/quote
mv w/old recycled
rm recycled/file
echo 22 >recycled/other
mv recycled w/new
eventually same
test "$(id_of quote)" != "$offer"

echo '# A rename keeps the identity, even if the old name is used again'
quote=$(id_of quote)
windows pause w
mv w/quote w/filed
echo Smith >w/quote
windows resume w
eventually same
expect_file filed 'for Taylor' "$quote"

echo '# If the evidence conflicts, a link keeps its version'
./valise link drive:up/filed >/dev/null
eventually status_has 'is in sync'
wine taskkill /f /im valise.exe
wait "$windows_sync" || true
mv w/filed w/renamed
echo 'edited, or another file' >w/renamed
windows sync w &
eventually grep edited l/renamed
eventually grep Taylor w/filed
eventually same
expect_file filed 'for Taylor' "$quote"

echo '# A slow save keeps the history'
quote=$(id_of quote)
touch 'w/~$quote'
echo saved >w/~WRD0001.tmp
mv w/quote w/~WRL0001.tmp
rm w/vault
eventually test ! -e l/vault
mv w/~WRD0001.tmp w/quote
rm w/~*
eventually same
expect_file quote saved "$quote"

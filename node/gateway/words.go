package gateway

import (
	"github.com/valise-mail/valise/node/web"
)

// What a person reads when a link does not open: what happened, and what to do next.
var (
	deniedWords = map[web.Lang]refusalWords{
		web.English: {
			"This link does not open",
			"It may have been withdrawn, it may have expired, or a part of it was lost on the way.",
			"Copy the whole link from the message and try once more. If it still does not open, ask the sender for a new link.",
		},
		web.Chinese: {
			"此链接无法打开",
			"链接可能已被撤回、已过期，或在传递过程中缺失了一部分。",
			"请从邮件中完整复制链接后再试一次。如果仍然无法打开，请向发件人索取新的链接。",
		},
		web.German: {
			"Dieser Link lässt sich nicht öffnen",
			"Vielleicht wurde er beendet, ist abgelaufen oder unvollständig angekommen.",
			"Kopieren Sie den ganzen Link aus der Nachricht und versuchen Sie es noch einmal. Wenn er sich dann immer noch nicht öffnet, bitten Sie den Absender um einen neuen Link.",
		},
	}
	invalidWords = map[web.Lang]refusalWords{
		web.English: {
			"There is no such file behind this link",
			"The file name in the link is not the one the sender chose.",
			"Copy the whole link from the message, up to the end of the file name, and try once more. If that does not help, ask the sender for a new link.",
		},
		web.Chinese: {
			"链接中没有这个文件",
			"链接里的文件名与发件人选定的文件名不一致。",
			"请从邮件中完整复制链接（直到文件名末尾）后再试一次。如果仍有问题，请向发件人索取新的链接。",
		},
		web.German: {
			"Hinter diesem Link gibt es keine solche Datei",
			"Der Dateiname im Link ist nicht der, den der Absender gewählt hat.",
			"Kopieren Sie den ganzen Link bis zum Ende des Dateinamens aus der Nachricht und versuchen Sie es noch einmal. Wenn das nicht hilft, bitten Sie den Absender um einen neuen Link.",
		},
	}
	notYetWords = map[web.Lang]refusalWords{
		web.English: {
			"Just a moment",
			"This link is genuine, but news of it has not reached this server yet.",
			"Try again in a few seconds. If this goes on for more than a few minutes, ask the sender for a new link.",
		},
		web.Chinese: {
			"请稍候",
			"此链接有效，但相关信息尚未到达这台服务器。",
			"请过几秒再试。如果几分钟后仍然如此，请向发件人索取新的链接。",
		},
		web.German: {
			"Einen Moment bitte",
			"Dieser Link ist echt, aber dieser Server kennt ihn noch nicht.",
			"Versuchen Sie es in ein paar Sekunden noch einmal. Wenn es länger als ein paar Minuten dauert, bitten Sie den Absender um einen neuen Link.",
		},
	}
	unavailableWords = map[web.Lang]refusalWords{
		web.English: {
			"The file cannot be fetched right now",
			"The link is good and the file is not lost, but the places that keep it cannot be reached at the moment.",
			"Try again in a few minutes.",
		},
		web.Chinese: {
			"暂时无法取得文件",
			"链接有效，文件也没有丢失，只是目前无法连接到保存该文件的节点。",
			"请几分钟后再试。",
		},
		web.German: {
			"Die Datei ist gerade nicht abrufbar",
			"Der Link ist gültig und die Datei ist nicht verloren, aber ihre Speicherorte sind im Moment nicht erreichbar.",
			"Versuchen Sie es in ein paar Minuten noch einmal.",
		},
	}
	busyWords = map[web.Lang]refusalWords{
		web.English: {
			"Many people are downloading just now",
			"The link is good. This server is sending as many files at once as it can.",
			"Try again in a few seconds.",
		},
		web.Chinese: {
			"当前下载人数过多",
			"链接有效，但此服务器正在同时发送的文件已达上限。",
			"请稍等几秒后再试。",
		},
		web.German: {
			"Gerade laufen sehr viele Downloads",
			"Der Link ist gültig. Dieser Server sendet schon so viele Dateien gleichzeitig, wie er kann.",
			"Versuchen Sie es in ein paar Sekunden noch einmal.",
		},
	}
	staleWords = map[web.Lang]refusalWords{
		web.English: {
			"This server is cut off for the moment",
			"It cannot reach the rest of its cluster, so it cannot tell whether the link is still valid.",
			"Try again in a few minutes.",
		},
		web.Chinese: {
			"这台服务器暂时与集群失去联系",
			"目前无法确认此链接是否仍然有效。",
			"请几分钟后再试。",
		},
		web.German: {
			"Dieser Server hat gerade keine Verbindung",
			"Er erreicht die anderen Server nicht und kann deshalb nicht prüfen, ob der Link noch gilt.",
			"Versuchen Sie es in ein paar Minuten noch einmal.",
		},
	}
	restoringWords = map[web.Lang]refusalWords{
		web.English: {
			"The organisation is restoring its files",
			"They were brought back from a backup. Links open again when it is known which of them were withdrawn since.",
			"Try again later. If it takes long, ask the sender.",
		},
		web.Chinese: {
			"该组织正在恢复文件",
			"文件正从备份中恢复。确认备份之后有哪些链接已被撤回，链接才会重新开放。",
			"请稍后再试。如果时间较长，请询问发件人。",
		},
		web.German: {
			"Die Organisation stellt ihre Dateien wieder her",
			"Die Dateien wurden aus einer Sicherung zurückgeholt. Links lassen sich wieder öffnen, sobald feststeht, welche seitdem beendet wurden.",
			"Versuchen Sie es später noch einmal. Wenn es lange dauert, fragen Sie den Absender.",
		},
	}
	brokenWords = map[web.Lang]refusalWords{
		web.English: {"Something went wrong here", "The fault is on this side, not yours.", "Try again in a few minutes. If it happens again, tell the sender."},
		web.Chinese: {"服务器出错了", "问题出在我们这边。", "请几分钟后再试。如果再次发生，请告知发件人。"},
		web.German:  {"Hier ist etwas schiefgegangen", "Der Fehler liegt bei uns, nicht bei Ihnen.", "Versuchen Sie es in ein paar Minuten noch einmal. Wenn es wieder passiert, sagen Sie dem Absender Bescheid."},
	}
	notFoundWords = map[web.Lang]refusalWords{
		web.English: {"There is nothing here", "This address is not the link of a file.", "Copy the whole link from the message and try once more."},
		web.Chinese: {"这里什么也没有", "这个地址不是文件链接。", "请从邮件中完整复制链接后再试一次。"},
		web.German:  {"Hier gibt es nichts", "Diese Adresse ist kein Link zu einer Datei.", "Kopieren Sie den ganzen Link aus der Nachricht und versuchen Sie es noch einmal."},
	}
	methodWords = map[web.Lang]refusalWords{
		web.English: {"That cannot be done here", "Links can only be opened.", "Open the link from the message."},
		web.Chinese: {"不支持此操作", "链接只能打开，不能用于其他操作。", "请直接打开邮件中的链接。"},
		web.German:  {"Das geht hier nicht", "Links lassen sich nur öffnen.", "Öffnen Sie den Link aus der Nachricht."},
	}
	rangeWords = map[web.Lang]refusalWords{
		web.English: {"The download cannot go on from there", "The file is shorter than the part asked for: it may have changed since the download began.", "Start the download anew."},
		web.Chinese: {"无法从该位置继续下载", "文件比所请求的部分更短，可能在下载开始后已被更新。", "请重新下载。"},
		web.German:  {"Der Download lässt sich an dieser Stelle nicht fortsetzen", "Die Datei ist kürzer als der angeforderte Teil. Vielleicht wurde sie seit Beginn des Downloads geändert.", "Starten Sie den Download neu."},
	}
	changedWords = map[web.Lang]refusalWords{
		web.English: {"The file is another version now", "The request asked for one version only, and the sender has changed the file since.", "Start the download anew."},
		web.Chinese: {"文件已有新版本", "请求只接受某一版本，而发件人此后更新了文件。", "请重新下载。"},
		web.German:  {"Die Datei hat jetzt eine andere Version", "Angefordert war eine bestimmte Version, und der Absender hat die Datei seitdem geändert.", "Starten Sie den Download neu."},
	}
	unprovenWords = map[web.Lang]refusalWords{
		web.English: {"This link is for named recipients", "A code that is mailed to a recipient opens it.", "Open the link in a browser."},
		web.Chinese: {"此链接仅供指定的收件人使用", "需要输入发送到收件人邮箱的验证码。", "请在浏览器中打开此链接。"},
		web.German:  {"Dieser Link ist nur für bestimmte Empfänger", "Er lässt sich mit einem Code öffnen, den Empfänger per E-Mail bekommen.", "Öffnen Sie den Link in einem Browser."},
	}
	tooManyWords = map[web.Lang]refusalWords{
		web.English: {"This folder has too many files for one archive", "The files themselves can be had.", "Open the folder in a browser, and download the folders in it one by one."},
		web.Chinese: {"此文件夹中的文件过多，无法打包下载", "文件本身可以下载。", "请在浏览器中打开此文件夹，逐个下载其中的文件夹。"},
		web.German:  {"Dieser Ordner hat zu viele Dateien für ein Archiv", "Die Dateien selbst sind abrufbar.", "Öffnen Sie den Ordner in einem Browser und laden Sie seine Unterordner einzeln herunter."},
	}
	noneLeftWords = map[web.Lang]refusalWords{
		web.English: {"All downloads were taken", "The sender allowed a number of downloads of this file, and there is none left.", "Ask the sender for a new link."},
		web.Chinese: {"下载次数已用完", "发件人限制了此文件的下载次数，现已全部用完。", "请向发件人索取新的链接。"},
		web.German:  {"Alle Downloads sind aufgebraucht", "Der Absender hat die Zahl der Downloads dieser Datei begrenzt, und es ist keiner mehr übrig.", "Bitten Sie den Absender um einen neuen Link."},
	}
	pressWords = map[web.Lang]refusalWords{
		web.English: {"Downloads of this file are limited", "Opening the link takes none of them: it has to be asked for.", "Open the link in a browser and press the button, or send the form do=get to the same address: curl -LOJ --data do=get LINK"},
		web.Chinese: {"此文件限制下载次数", "仅打开链接不会消耗下载次数，需要明确提出下载请求。", "请在浏览器中打开链接并点击下载按钮，或向同一地址提交表单 do=get：curl -LOJ --data do=get LINK"},
		web.German:  {"Die Downloads dieser Datei sind begrenzt", "Das Öffnen des Links verbraucht keinen davon: Der Download muss eigens angefordert werden.", "Öffnen Sie den Link in einem Browser und klicken Sie auf die Schaltfläche, oder senden Sie das Formular do=get an dieselbe Adresse: curl -LOJ --data do=get LINK"},
	}
	notPassedOnWords = map[web.Lang]refusalWords{
		web.English: {"This link cannot be passed on like that", "Its owner did not allow it, or the new link would open more or longer than this one.", "Name an earlier end, or ask the sender for a link."},
		web.Chinese: {"无法这样转交此链接", "发件人不允许转交，或新链接的范围超出了当前链接。", "请选择更早的截止时间，或向发件人索取链接。"},
		web.German:  {"So lässt sich dieser Link nicht weitergeben", "Der Absender hat es nicht erlaubt, oder der neue Link würde mehr öffnen oder länger gelten als dieser.", "Wählen Sie ein früheres Ende oder bitten Sie den Absender um einen Link."},
	}
	noMailWords = map[web.Lang]refusalWords{
		web.English: {"No code can be mailed just now", "The sender's mail server cannot be reached.", "Try again in a few minutes."},
		web.Chinese: {"暂时无法发送验证码", "无法连接到发件人的邮件服务器。", "请几分钟后再试。"},
		web.German:  {"Gerade kann kein Code gesendet werden", "Der Mailserver des Absenders ist nicht erreichbar.", "Versuchen Sie es in ein paar Minuten noch einmal."},
	}
	crossSiteWords = map[web.Lang]refusalWords{
		web.English: {"That did not come from this page", "Another site tried to press a button here.", "Open the link from the message, and press the button there."},
		web.Chinese: {"请求并非来自本页面", "其他网站试图代您操作。", "请打开邮件中的链接，再点击页面上的按钮。"},
		web.German:  {"Das kam nicht von dieser Seite", "Eine andere Website hat versucht, hier etwas auszulösen.", "Öffnen Sie den Link aus der Nachricht und klicken Sie dort auf die Schaltfläche."},
	}
	badFormWords = map[web.Lang]refusalWords{
		web.English: {"That was not understood", "The form was not one of this page's.", "Open the link from the message, and use the button there."},
		web.Chinese: {"无法识别该请求", "提交的表单并非来自本页面。", "请打开邮件中的链接，再使用页面上的按钮。"},
		web.German:  {"Die Anfrage wurde nicht verstanden", "Das Formular gehört nicht zu dieser Seite.", "Öffnen Sie den Link aus der Nachricht und klicken Sie dort auf die Schaltfläche."},
	}
	misdirectedWords = map[web.Lang]refusalWords{
		web.English: {"This server does not answer to that name", "The request named another host.", "Open the link exactly as it stands in the message."},
		web.Chinese: {"此服务器不使用该名称", "请求中的主机名不正确。", "请按邮件中的原样打开链接。"},
		web.German:  {"Dieser Server antwortet nicht unter diesem Namen", "Die Anfrage war an einen anderen Host gerichtet.", "Öffnen Sie den Link genau so, wie er in der Nachricht steht."},
	}
)

// pageWords stand on the pages of files.
type pageWords struct {
	Download, From, Sent, Size, Version, Changed, InAll string

	Newest, AsSent string    // the two versions, and the links from each to the other
	Changes        [4]string // what became of the file since; by seen
	Pinned         string
	ToSent, ToNew  string
	Replaced       string // where what was sent was withdrawn
	// Headings of a landing page; Files holds %d.
	NoFile, OneFile, Files string

	Left string // how many downloads there are yet

	Message, MessageNote string // the whole message as it was sent

	// The page that asks a recipient for an address, then for the code mailed there.
	ProveHeading, ProveText, Address, MailCode              string
	CodeHeading, CodeText, Code, Open, CodeWrong, CodeEnded string
	AskAgain                                                string
	ProveMessage, Remember, Forget, LogIn, ForOther         string
	Came                                                    string // of a file that came with mail

	Folder, InFolder, ToFolder, AllOfIt, Up, More, Empty string // a folder, and what lies there

	// Passing a link on: the form, and the page that has the new one.
	PassOn, PassOnTo, PassOnFor, PassOnAll, PassOnMake                   string
	PassedHeading, PassedLink, ForWhom, Anybody, Until, PassedNote, Back string
}

// A passOnTime is an end that the page offers.
type passOnTime struct {
	Hours int
	Text  string
}

// hoursWords writes one of passOnTimes.
func hoursWords(lang web.Lang, n int) string {
	switch n {
	case 1:
		return lang.Pick("an hour", "1 小时")
	case 24:
		return lang.Pick("a day", "1 天")
	}
	return lang.Pickf("%d days", "%d 天", n/24)
}

// What a version on a page is, as an index into pageWords.Changes.
const (
	newestChanged = iota
	newestSame
	sentChanged
	sentSame
)

var wordsOfPages = map[web.Lang]*pageWords{
	web.English: {
		Download: "Download", From: "From", Sent: "Sent", Size: "Size", Version: "Version", Changed: "Changed", InAll: "In all",
		Newest: "Newest", AsSent: "As sent",
		Changes: [4]string{
			newestChanged: "The sender has changed this file since the message went out. This is the newest version.",
			newestSame:    "The file has not changed since it was sent. If the sender changes it, this link opens the new version.",
			sentChanged:   "This is the file as it was sent. The sender has changed it since.",
			sentSame:      "This is the file as it was sent. It has not changed since.",
		},
		Pinned: "This is the file as it was sent. It will not change.",
		ToSent: "Show it as it was sent", ToNew: "Show the newest version",
		Replaced: "The sender has replaced this file, and withdrawn what was sent before.",
		Folder:   "Folder", InFolder: "This is the file as it is in the folder now.", ToFolder: "Show the folder", AllOfIt: "Download everything (ZIP)",
		Up: "The folder above", More: "Show more", Empty: "There is nothing in this folder now.",
		NoFile: "The files of this message were withdrawn", OneFile: "One file for you", Files: "%d files for you",
		Left:         "Downloads left",
		Message:      "The original message",
		MessageNote:  "The whole message as it was sent, with its attachments inside. Your mail program opens it.",
		ProveHeading: "Who is this for?",
		ProveText:    "The sender named the recipients of this link. Enter the address it was sent to, and a code is mailed there.",
		Address:      "Your mail address", MailCode: "Mail me a code",
		CodeHeading: "Enter the code",
		CodeText:    "If the link is for that address, a mail with a code is on its way. It can take a minute; look into the spam folder, too. Nobody will ever ask you for the code.",
		Code:        "Code from the mail", Open: "Open",
		CodeWrong:    "That is not the code, or it was tried too often. Look again, and mind that only the newest mail counts; or ask for a new one.",
		CodeEnded:    "This code is not valid any more. Ask for a new one.",
		AskAgain:     "Use another address, or ask for a new code",
		ProveMessage: "The whole message opens for those it was sent to. Enter your address, and a code is mailed there.",
		Remember:     "Remember me in this browser for 30 days", Forget: "Forget my address", LogIn: "I have an account here: log in instead",
		ForOther: "You are logged in, but no address of your account opens this link.",
		Came:     "This file came with a message to you, and is kept here as it came.",
		PassOn:   "Pass this link on", PassOnTo: "Only for this mail address (may be left empty)", PassOnFor: "How long it opens", PassOnAll: "as long as this link", PassOnMake: "Make a link",
		PassedHeading: "A link to pass on", PassedLink: "Copy this link", ForWhom: "For", Anybody: "Whoever has it", Until: "Until",
		PassedNote: "It opens this file only, and ends when yours does. Whoever is named has to prove the address by a mailed code.", Back: "Back to the file",
	},
	web.Chinese: {
		Download: "下载", From: "发件人", Sent: "发送时间", Size: "大小", Version: "版本", Changed: "更新时间", InAll: "合计",
		Newest: "最新版本", AsSent: "发送时的版本",
		Changes: [4]string{
			newestChanged: "邮件发出后，发件人更新了此文件。当前显示的是最新版本。",
			newestSame:    "此文件自发送以来没有变化。如果发件人更新它，此链接将打开新版本。",
			sentChanged:   "当前显示的是发送时的版本。此后发件人更新了此文件。",
			sentSame:      "当前显示的是发送时的版本，此后没有变化。",
		},
		Pinned: "这是发送时的文件，内容不会改变。",
		ToSent: "查看发送时的版本", ToNew: "查看最新版本",
		Replaced: "发件人已替换此文件，并撤回了之前发送的版本。",
		Folder:   "文件夹", InFolder: "这是文件夹中该文件的当前版本。", ToFolder: "显示文件夹", AllOfIt: "全部下载（ZIP）",
		Up: "上一级文件夹", More: "显示更多", Empty: "此文件夹目前是空的。",
		NoFile: "此邮件的文件已被撤回", OneFile: "您收到 1 个文件", Files: "您收到 %d 个文件",
		Left:         "剩余下载次数",
		Message:      "原始邮件",
		MessageNote:  "发送时的完整邮件，包含其中的附件，可用邮件程序打开。",
		ProveHeading: "请确认您是收件人",
		ProveText:    "发件人指定了此链接的收件人。请输入收到此链接的邮箱地址，我们会向该邮箱发送验证码。",
		Address:      "您的邮箱地址", MailCode: "发送验证码",
		CodeHeading: "请输入验证码",
		CodeText:    "如果此链接是发给该地址的，验证码邮件正在发送途中，可能需要一分钟，也请查看垃圾邮件。任何人都不会向您索要验证码。",
		Code:        "邮件中的验证码", Open: "打开",
		CodeWrong:    "验证码不正确，或尝试次数过多。请再次核对，并以最新一封邮件为准，或重新获取验证码。",
		CodeEnded:    "此验证码已失效，请重新获取。",
		AskAgain:     "使用其他地址，或重新获取验证码",
		ProveMessage: "只有邮件的收件人才能打开完整邮件。请输入您的邮箱地址，我们会向该邮箱发送验证码。",
		Remember:     "在此浏览器中记住我 30 天", Forget: "忘记我的地址", LogIn: "我在这里有账户：直接登录",
		ForOther: "您已登录，但您账户中的地址都无法打开此链接。",
		Came:     "此文件随发给您的邮件一起到达，并按原样保存在这里。",
		PassOn:   "转交此链接", PassOnTo: "仅限此邮箱地址（可留空）", PassOnFor: "有效时间", PassOnAll: "与此链接相同", PassOnMake: "生成链接",
		PassedHeading: "可转交的链接", PassedLink: "复制此链接", ForWhom: "接收人", Anybody: "持有链接的任何人", Until: "截止时间",
		PassedNote: "它只能打开此文件，并随您的链接一同失效。指定的接收人需要通过邮件验证码确认邮箱。", Back: "返回文件",
	},
	web.German: {
		Download: "Herunterladen", From: "Von", Sent: "Gesendet", Size: "Größe", Version: "Version", Changed: "Geändert", InAll: "Insgesamt",
		Newest: "Neueste", AsSent: "Wie gesendet",
		Changes: [4]string{
			newestChanged: "Der Absender hat diese Datei seit dem Senden geändert. Dies ist die neueste Version.",
			newestSame:    "Die Datei wurde seit dem Senden nicht geändert. Wenn der Absender sie ändert, öffnet dieser Link die neue Version.",
			sentChanged:   "Dies ist die Datei, wie sie gesendet wurde. Der Absender hat sie seitdem geändert.",
			sentSame:      "Dies ist die Datei, wie sie gesendet wurde. Sie wurde seitdem nicht geändert.",
		},
		Pinned: "Dies ist die Datei, wie sie gesendet wurde. Sie ändert sich nicht mehr.",
		ToSent: "Gesendete Version anzeigen", ToNew: "Neueste Version anzeigen",
		Replaced: "Der Absender hat diese Datei ersetzt und die zuvor gesendete zurückgezogen.",
		Folder:   "Ordner", InFolder: "Dies ist die Datei, wie sie jetzt im Ordner liegt.", ToFolder: "Ordner anzeigen", AllOfIt: "Alles herunterladen (ZIP)",
		Up: "Übergeordneter Ordner", More: "Mehr anzeigen", Empty: "Dieser Ordner ist zurzeit leer.",
		NoFile: "Die Dateien dieser Nachricht wurden zurückgezogen", OneFile: "Eine Datei für Sie", Files: "%d Dateien für Sie",
		Left:         "Downloads übrig",
		Message:      "Originalnachricht",
		MessageNote:  "Die ganze Nachricht, wie sie gesendet wurde, mit ihren Anhängen. Ihr Mailprogramm kann sie öffnen.",
		ProveHeading: "Für wen ist dieser Link?",
		ProveText:    "Der Absender hat die Empfänger dieses Links festgelegt. Geben Sie die Adresse ein, an die der Link ging. Dorthin wird ein Code gesendet.",
		Address:      "Ihre E-Mail-Adresse", MailCode: "Code per E-Mail senden",
		CodeHeading: "Code eingeben",
		CodeText:    "Wenn der Link für diese Adresse bestimmt ist, ist eine E-Mail mit einem Code unterwegs. Das kann eine Minute dauern; sehen Sie auch im Spam-Ordner nach. Niemand wird Sie je nach dem Code fragen.",
		Code:        "Code aus der E-Mail", Open: "Öffnen",
		CodeWrong:    "Der Code stimmt nicht, oder es gab zu viele Versuche. Nur die neueste E-Mail zählt: Sehen Sie noch einmal nach oder fordern Sie einen neuen Code an.",
		CodeEnded:    "Dieser Code gilt nicht mehr. Fordern Sie einen neuen an.",
		AskAgain:     "Andere Adresse verwenden oder neuen Code anfordern",
		ProveMessage: "Die ganze Nachricht können nur ihre Empfänger öffnen. Geben Sie Ihre Adresse ein. Dorthin wird ein Code gesendet.",
		Remember:     "In diesem Browser 30 Tage lang merken", Forget: "Meine Adresse vergessen", LogIn: "Ich habe hier ein Konto: anmelden",
		ForOther: "Sie sind angemeldet, aber dieser Link gilt für keine Adresse Ihres Kontos.",
		Came:     "Diese Datei kam mit einer Nachricht an Sie und wird hier unverändert aufbewahrt.",
		PassOn:   "Diesen Link weitergeben", PassOnTo: "Nur für diese E-Mail-Adresse (kann leer bleiben)", PassOnFor: "Wie lange er gilt", PassOnAll: "so lange wie dieser Link", PassOnMake: "Link erstellen",
		PassedHeading: "Ein Link zum Weitergeben", PassedLink: "Kopieren Sie diesen Link", ForWhom: "Für", Anybody: "Alle, die ihn haben", Until: "Bis",
		PassedNote: "Er öffnet nur diese Datei und endet spätestens mit Ihrem Link. Wer genannt ist, muss die Adresse mit einem Code aus einer E-Mail bestätigen.", Back: "Zurück zur Datei",
	},
}

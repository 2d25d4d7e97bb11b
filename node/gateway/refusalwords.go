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
	endedWords = map[web.Lang]refusalWords{
		web.English: {"This link has ended", "Its time is over, or it was withdrawn.", "Answer the message that it came with, and ask the sender for a new link."},
		web.Chinese: {"此链接已失效", "链接已过期或已被撤回。", "请回复包含此链接的邮件，向发件人索取新的链接。"},
		web.German:  {"Dieser Link gilt nicht mehr", "Er ist abgelaufen oder wurde beendet.", "Antworten Sie auf die Nachricht, mit der er kam, und bitten Sie den Absender um einen neuen Link."},
	}
	incompleteWords = map[web.Lang]refusalWords{
		web.English: {"This link is not complete", "A part of it was lost or changed on the way, perhaps at the end of a line.", "Copy the whole link from the message and try once more. If it still does not open, answer that message and ask for a new link."},
		web.Chinese: {"此链接不完整", "链接的一部分在传递过程中丢失或被改动，可能是在换行处。", "请从邮件中完整复制链接后再试一次。如果仍然无法打开，请回复该邮件索取新的链接。"},
		web.German:  {"Dieser Link ist nicht vollständig", "Ein Teil ging unterwegs verloren oder wurde verändert, vielleicht an einem Zeilenende.", "Kopieren Sie den ganzen Link aus der Nachricht und versuchen Sie es noch einmal. Wenn er sich dann immer noch nicht öffnet, antworten Sie auf die Nachricht und bitten Sie um einen neuen Link."},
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
			"The link is valid, but no server that stores the file can provide it at the moment.",
			"Try again in a few minutes. If it still fails, tell the sender.",
		},
		web.Chinese: {
			"暂时无法取得文件",
			"链接有效，但保存该文件的服务器目前都无法提供它。",
			"请几分钟后再试。如果仍然不行，请告知发件人。",
		},
		web.German: {
			"Die Datei ist gerade nicht abrufbar",
			"Der Link ist gültig, aber kein Server, der die Datei speichert, kann sie im Moment liefern.",
			"Versuchen Sie es in ein paar Minuten noch einmal. Wenn es dann immer noch nicht geht, informieren Sie den Absender.",
		},
	}
	damagedWords = map[web.Lang]refusalWords{
		web.English: {
			"This file is damaged",
			"The link is valid, but the stored file is damaged and cannot be downloaded.",
			"Tell the sender. This link will work again once the file has been uploaded again or restored from a backup.",
		},
		web.Chinese: {
			"文件已损坏",
			"链接有效，但存储的文件已损坏，无法下载。",
			"请告知发件人。文件重新上传或从备份恢复后，此链接即可再次使用。",
		},
		web.German: {
			"Diese Datei ist beschädigt",
			"Der Link ist gültig, aber die gespeicherte Datei ist beschädigt und kann nicht heruntergeladen werden.",
			"Informieren Sie den Absender. Der Link funktioniert wieder, sobald die Datei erneut hochgeladen oder aus einer Sicherung wiederhergestellt wurde.",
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
	oneByOneWords = map[web.Lang]refusalWords{
		web.English: {"There is no archive of these files", "Their downloads are limited, or they were withdrawn.", "Open the link in a browser, and download them one by one."},
		web.Chinese: {"这些文件无法打包下载", "文件的下载次数受限，或已被撤回。", "请在浏览器中打开链接，逐个下载。"},
		web.German:  {"Von diesen Dateien gibt es kein Archiv", "Ihre Downloads sind begrenzt, oder sie wurden zurückgezogen.", "Öffnen Sie den Link in einem Browser und laden Sie sie einzeln herunter."},
	}
	noneLeftWords = map[web.Lang]refusalWords{
		web.English: {"All downloads were taken", "The sender allowed a number of downloads of this file, and there is none left.", "Ask the sender for a new link."},
		web.Chinese: {"下载次数已用完", "发件人限制了此文件的下载次数，现已全部用完。", "请向发件人索取新的链接。"},
		web.German:  {"Alle Downloads sind aufgebraucht", "Der Absender hat die Zahl der Downloads dieser Datei begrenzt, und es ist keiner mehr übrig.", "Bitten Sie den Absender um einen neuen Link."},
	}
	pressWords = map[web.Lang]refusalWords{
		web.English: {"Downloads of this file are limited", "Opening the link takes none of them: it has to be asked for.", "Open the link in a browser and press the button, or send the form do=get to the same address: curl -fLOJ --data do=get LINK. For a day the download can be resumed at the address that this leads to."},
		web.Chinese: {"此文件限制下载次数", "仅打开链接不会消耗下载次数，需要明确提出下载请求。", "请在浏览器中打开链接并点击下载按钮，或向同一地址提交表单 do=get：curl -fLOJ --data do=get LINK。一天内可在跳转到的地址继续下载。"},
		web.German:  {"Die Downloads dieser Datei sind begrenzt", "Das Öffnen des Links verbraucht keinen davon: Der Download muss eigens angefordert werden.", "Öffnen Sie den Link in einem Browser und klicken Sie auf die Schaltfläche, oder senden Sie das Formular do=get an dieselbe Adresse: curl -fLOJ --data do=get LINK. Einen Tag lang lässt sich der Download unter der Adresse fortsetzen, zu der das führt."},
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

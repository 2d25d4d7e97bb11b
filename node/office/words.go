package office

import "github.com/valise-mail/valise/node/web"

// acts are what stands in the trail, in words: English, Chinese. One that is not here, of a newer node, is shown as it is.
var acts = map[string][2]string{
	"file.shared":        {"File shared", "文件已分享"},
	"file.stored":        {"File stored in a folder", "文件已存入文件夹"},
	"file.trashed":       {"File or folder put into the trash", "文件或文件夹已移至回收站"},
	"file.replaced":      {"File replaced by a new version", "文件已更新版本"},
	"version.deleted":    {"Version of a file deleted", "文件的一个版本已删除"},
	"group.changed":      {"Members of a group changed", "群组成员已更改"},
	"hold.changed":       {"Keeping of deleted files changed", "已删除文件的保留状态已更改"},
	"folder.rewound":     {"Folder put back as it was", "文件夹已恢复到过去的状态"},
	"folder.shared":      {"Members of a shared folder changed", "共享文件夹的成员已更改"},
	"file.restored":      {"File restored from a backup", "文件已从备份恢复"},
	"file.downloaded":    {"File downloaded", "文件已下载"},
	"file.deleted":       {"File deleted for good", "文件已彻底删除"},
	"file.infected":      {"Virus found in a file", "文件中发现病毒"},
	"file.unscanned":     {"File not scanned for viruses", "文件未经病毒扫描"},
	"mail.sent":          {"Message sent", "邮件已发送"},
	"mail.unknown":       {"Message perhaps sent: its server did not say", "邮件可能已发送：服务器未确认"},
	"mail.limited":       {"Sent as much as an account may in a day", "已达到账户每日发送上限"},
	"mail.uncopied":      {"Message sent, but not copied into the Sent folder", "邮件已发送，但未能存入已发送文件夹"},
	"mail.undone":        {"Message not sent, its links are gone", "邮件未发送，链接已取消"},
	"mail.read":          {"Message read as it was sent, by an operator", "管理员查看了原始邮件"},
	"mail.downloaded":    {"Message downloaded as it was sent", "原始邮件已下载"},
	"files.exported":     {"Files exported, by an operator", "运维人员导出了文件"},
	"link.revoked":       {"Link ended", "链接已撤销"},
	"link.refused":       {"Link refused", "链接被拒绝"},
	"links.opened":       {"Links opened after a restore", "恢复后链接已开放"},
	"login.begun":        {"Logged in", "已登录"},
	"login.changed":      {"Own log-ins changed", "更改了自己的登录方式"},
	"login.refused":      {"Log-ins refused", "登录被拒绝"},
	"account.added":      {"Account added", "账户已添加"},
	"account.changed":    {"Account changed", "账户已更改"},
	"quota.changed":      {"Quota for everybody changed", "默认配额已更改"},
	"account.invited":    {"Invited to set a password", "已邀请设置密码"},
	"account.deleted":    {"Account deleted", "账户已删除"},
	"password.added":     {"App password added", "应用密码已添加"},
	"credential.ended":   {"App passwords or log-ins ended", "应用密码或登录已终止"},
	"message.read":       {"Original of a message read by another than its sender", "非发件人读取了邮件原件"},
	"mailbox.changed":    {"Mailbox changed", "邮箱已更改"},
	"mailbox.asked":      {"Code asked for, to add an address", "已请求添加地址的验证码"},
	"domain.changed":     {"Mail server of a domain changed", "域名的邮件服务器已更改"},
	"provider.changed":   {"Log-in provider changed", "登录服务已更改"},
	"chat.changed":       {"Chat for links changed", "用于分享链接的聊天已更改"},
	"person.erased":      {"Record of a person erased", "个人记录已删除"},
	"account.offboarded": {"Account offboarded", "账户已办理离职交接"},
	"ticket.made":        {"Ticket for a new node made", "已生成新节点的加入凭证"},
	"ticket.cancelled":   {"Ticket for a new node cancelled", "新节点的加入凭证已取消"},
	"node.joined":        {"Node joined", "节点已加入"},
	"node.changed":       {"Node changed", "节点已更改"},
	"node.leaving":       {"Removal of a node begun", "开始移除节点"},
	"node.removed":       {"Node removed", "节点已移除"},
	"node.putback":       {"Node put back to an earlier day", "节点已恢复到较早的状态"},
	"copies.changed":     {"Number of copies changed", "副本数量已更改"},
	"keeping.changed":    {"How long ended things are known changed", "已结束内容的保留时间已更改"},
	"keys.exported":      {"The organisation's keys exported", "组织密钥已导出"},
	"keys.rotated":       {"The organisation's keys changed", "组织密钥已更换"},
	"backup.made":        {"Backup made", "备份已完成"},
	"backup.gone":        {"Backup deleted", "备份已删除"},
	"cluster.rollback":   {"Rollback to a snapshot declared", "已声明回滚到快照"},
	"cluster.restored":   {"All restored from a backup", "已从备份恢复全部数据"},
	"trail.lost":         {"Events could not be recorded", "部分事件未能记录"},
	"trail.damaged":      {"Recorded events lost by a disk", "磁盘丢失了已记录的事件"},
	"stored before":      {"stored before, and not again", "此前已存储，未重复存储"},
	"part before":        {"stored before in part", "部分此前已存储"},
	"whole":              {"whole", "完整"},
	"part":               {"in part", "部分"},
	"refused":            {"refused", "已拒绝"},
	"let through":        {"let through", "已放行"},
	"gone":               {"gone", "已不存在"},
	"not genuine":        {"not genuine", "无效"},
	"one recipient":      {"for one recipient", "仅对一位接收人"},
	"token":              {"it has expired", "已过期"},
	"S301":               {"it names no sender", "没有发件人"},
	"S302":               {"its sender's account or mailbox is disabled or gone", "发件人的账户或邮箱已停用或不存在"},
	"S303":               {"it was ended, has expired, or is for somebody else", "链接已撤销、已过期或属于他人"},
	"S304":               {"it has no such file", "链接中没有该文件"},
}

// actWords are an event's title.
func actWords(lang web.Lang, act, outcome string) string {
	say := func(code string) string {
		if w, ok := acts[code]; ok {
			return lang.Pick(w[0], w[1])
		}
		return web.Printable(code)
	}
	if outcome == "" {
		return say(act)
	}
	return say(act) + lang.Pick(" (", "（") + say(outcome) + lang.Pick(")", "）")
}

// offices are what an account may hold, as authz.Office writes it, in words.
var offices = []struct{ Office, English, Chinese string }{
	{"none", "no office", "无职务"},
	{"administrator", "administrator", "管理员"},
	{"auditor", "auditor", "审计员"},
	{"administrator,auditor", "administrator and auditor", "管理员兼审计员"},
}

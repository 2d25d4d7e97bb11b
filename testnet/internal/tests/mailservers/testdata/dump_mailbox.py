"""Prints all messages of a mailbox as JSON, using an IMAP client and a MIME parser that Valise does not use.

Usage: dump_mailbox.py HOST:PORT USER PASSWORD
"""

import base64
import email
import hashlib
import imaplib
import json
import re
import sys
import time


def checked(response):
    status, data = response
    if status != "OK":
        sys.exit(f"{status} {data}")
    return data


def describe(folder, attributes, content):
    message = email.message_from_bytes(content)
    bodies = [part.get_payload(decode=True) for part in message.walk() if not part.is_multipart()]
    return {
        "Folder": folder,
        "Arrived": int(time.mktime(imaplib.Internaldate2tuple(attributes))),
        "Flags": sorted(flag.decode() for flag in imaplib.ParseFlags(attributes) if flag != b"\\Recent"),
        "Fields": [str(message[name]) for name in ("Message-ID", "In-Reply-To", "References", "Subject", "From", "To", "Date")],
        "Content": base64.b64encode(content).decode(),
        "PartSums": [hashlib.sha256(body).hexdigest() for body in bodies],
    }


server, user, password = sys.argv[1:]
host, port = server.split(":")
messages = []
with imaplib.IMAP4(host, int(port)) as client:
    client.login(user, password)
    for line in checked(client.list()):
        attributes, folder = re.fullmatch(r'\((.*?)\) "/" (.*)', line.decode()).groups()
        if "\\Noselect" in attributes or checked(client.select(folder, readonly=True)) == [b"0"]:
            continue
        for item in checked(client.fetch("1:*", "(FLAGS INTERNALDATE BODY.PEEK[])")):
            if isinstance(item, tuple):
                messages.append(describe(folder.strip('"'), *item))
json.dump(sorted(messages, key=lambda m: m["Arrived"]), sys.stdout)

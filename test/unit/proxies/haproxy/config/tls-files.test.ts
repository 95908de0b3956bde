import { expect, test } from "vitest";
import { listTlsFiles } from "../../../../../src/proxies/haproxy/config/tls-files.ts";
import { tempDir } from "../../../../support/temp-dir.ts";

test.for([
  ["frontend a\nbind :443 ssl crt DIR/a.pem", ["DIR/a.pem", "DIR/a.pem.key"]],
  ["global\ncrt-base DIR\nfrontend a\nbind :443 ssl crt 'a.pem'", ["DIR/a.pem", "DIR/a.pem.key"]],
  ["frontend a\nbind :443 ssl crt DIR", ["DIR", "DIR.key", "DIR/list"]],
  ["frontend a\nbind :443 ssl crt-list DIR/list", ["DIR/list", "/none/b.pem", "/none/b.pem.key"]],
  ["frontend a\nbind :443 ssl crt a.pem # crt DIR/old.pem", []],
] as const)("lists the TLS files of %j", ([text, expected]) => {
  const directory = tempDir({ list: "# sites\n/none/b.pem [alpn h2] b.example.com\n" });
  expect(listTlsFiles(text.replaceAll("DIR", directory))).toEqual(
    expected.map((path) => path.replace("DIR", directory)),
  );
});

import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { Refusal } from "./refusal.js";
import { get, missing } from "./route.js";
import { response, text } from "./schema.js";

/** In the bundle; beside the files of all commands. */
const bundledPage = new URL("../page/page.html", import.meta.url);

/** The agent reads the file for each visitor: visitors come seldom, and so the page takes no memory. */
export const pageRoute = get("/", "page", {
  summary: "A page that shows all this, live",
  gives: response("One file; nothing else is fetched but /v1.", text, "text/html"),
  alsoGives: missing,
  answer(c) {
    const html = read(c.env.site.page ?? bundledPage);
    return c.body(html, 200, {
      "content-type": "text/html; charset=utf-8",
      "content-security-policy": policyOf(html),
    });
  },
});

function read(file: URL): string {
  try {
    return readFileSync(file, "utf8");
  } catch (thrown) {
    throw Object.assign(
      new Refusal(404, "the page is not part of this installation", "See /v1/openapi.json."),
      { cause: thrown },
    );
  }
}

/** Only what stands in the file itself may run, or be shown. */
function policyOf(html: string): string {
  const hashes = (tag: string): string =>
    [...html.matchAll(new RegExp(`<${tag}(?:\\s[^>]*)?>([\\s\\S]*?)</${tag}>`, "g"))]
      .map(([, source = ""]) => `'sha256-${createHash("sha256").update(source).digest("base64")}'`)
      .join(" ") || "'none'";
  return [
    "default-src 'none'",
    `script-src ${hashes("script")}`,
    `style-src ${hashes("style")}`,
    "connect-src 'self'",
    "img-src data:",
    "base-uri 'none'",
    "form-action 'none'",
    "frame-ancestors 'none'",
  ].join("; ");
}

import { html } from "hono/html";
import type { HttpError } from "./http-error.ts";
import type { RouteContext } from "./route.ts";

/** Whether `error` refuses access to a browser that is opening a page, as opposed to a script. */
export function isRefusedBrowser({ req }: RouteContext, { status }: HttpError): boolean {
  const isRefusal = status === 401 || status === 403;
  return isRefusal && req.method !== "POST" && (req.header("accept") ?? "").includes("text/html");
}

/** Sends the error as a page. A browser shows that of a 401 if its user cancels the password prompt. */
export function sendRefusalPage(
  c: RouteContext,
  { body, status }: HttpError,
): Response | Promise<Response> {
  const page = html`<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>Access denied - gossipd</title>
<h1>Access denied</h1>
<p>The gossipd agent refused this request: ${body.error.message}.</p>
<p>${body.error.hint}</p>
</html>
`;
  return c.html(page, status, { "content-security-policy": "default-src 'none'" });
}

import { get } from "node:http";

/** In characters. This is far more than HAProxy's statistics for a thousand servers. */
const maxBodyLength = 2_000_000;

/**
 * Fetches `url` over HTTP and returns the body. The global `fetch` is avoided because it would add
 * 10 MB to the controller's memory.
 */
export function fetchText(url: string, timeout: number): Promise<string> {
  return new Promise((resolve, reject) => {
    const request = get(url, { signal: AbortSignal.timeout(timeout) }, (response) => {
      let text = "";
      response.setEncoding("utf8");
      response.on("data", (chunk: string) => {
        text += chunk;
        if (text.length > maxBodyLength) response.destroy(new Error("response body is too large"));
      });
      response.once("error", reject);
      response.once("end", () => {
        if (response.statusCode === 200) resolve(text);
        else reject(new Error(`status ${response.statusCode}`));
      });
    });
    request.once("error", reject);
  });
}

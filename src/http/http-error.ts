import * as json from "../base/json/json-schema.ts";

const httpErrorCodes = {
  400: "bad_request",
  401: "unauthorized",
  403: "forbidden",
  404: "not_found",
  405: "method_not_allowed",
  408: "timeout",
  413: "body_too_large",
  415: "unsupported_media_type",
  431: "headers_too_large",
  500: "internal",
  503: "unavailable",
} as const;

type HttpErrorStatus = keyof typeof httpErrorCodes;

export const errorBodySchema = json.component("Error", "The body of every error response.", {
  error: json.object({
    code: json.oneOf(...Object.values(httpErrorCodes)).describe("Machine-readable error code."),
    message: json.string.describe("Human-readable error message."),
    hint: json.string.optional.describe("Suggested fix."),
  }),
});

/** An error that is sent to the client as a JSON error response. */
export class HttpError extends Error {
  override readonly name = "HttpError";
  readonly status: HttpErrorStatus;
  readonly body: json.Infer<typeof errorBodySchema>;

  /** `message` describes the problem and `hint` suggests a fix. */
  constructor(status: HttpErrorStatus, message: string, hint?: string) {
    super(message);
    this.status = status;
    this.body = { error: { code: httpErrorCodes[status], message, hint } };
  }
}

export const httpErrorCodes = {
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

/** The body of every error response. */
interface ErrorBody {
  readonly error: {
    readonly code: (typeof httpErrorCodes)[HttpErrorStatus];
    readonly message: string;
    readonly hint: string | undefined;
  };
}

/** An error that is sent to the client as a JSON error response. */
export class HttpError extends Error {
  override readonly name = "HttpError";
  readonly status: HttpErrorStatus;
  /** The JSON response body. */
  readonly body: ErrorBody;

  /** `message` describes the problem and `hint` suggests a fix. */
  constructor(status: HttpErrorStatus, message: string, hint?: string) {
    super(message);
    this.status = status;
    this.body = { error: { code: httpErrorCodes[status], message, hint } };
  }
}

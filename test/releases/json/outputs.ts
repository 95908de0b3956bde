/**
 * One kind of public JSON document.
 *
 * An output is recognized by its own field names, not by a file, function or type name, so one table serves every
 * release and survives any internal rename. Renaming an identifying field loses the whole output, which fails
 * the tests like any other lost field.
 */
export interface JsonOutput {
  /** The prefix of the output's recorded lines. */
  readonly name: string;
  /** The directory in which the document is serialized. It separates a command from an HTTP route with the same JSON. */
  readonly directory: string;
  /** The directory in which earlier releases serialize the document, if the code has moved since. */
  readonly formerDirectory?: string;
  /** JSON paths that distinguish this document from all others in `directory`. */
  readonly identifiedBy: readonly string[];
}

function outputsIn(directory: string, table: Readonly<Record<string, string>>): JsonOutput[] {
  return Object.entries(table).map(([name, paths]) => ({
    name,
    directory,
    identifiedBy: paths.split(" "),
  }));
}

function movedFrom(formerDirectory: string, outputs: readonly JsonOutput[]): JsonOutput[] {
  return outputs.map((output) => ({ ...output, formerDirectory }));
}

export const jsonOutputs: readonly JsonOutput[] = [
  ...outputsIn("src/cli/", {
    "gossipd config show": ".*.source",
    "gossipd doctor": ".findings",
    "gossipd handlers": ".journal",
    "gossipd handlers log": ".runs",
    "gossipd handlers rerun": ".leftOut",
    "gossipd handlers test": ".trial",
    "gossipd handlers test -show": ".stdin",
    "gossipd info": ".*.*",
    "gossipd lb status": ".keeper",
    "gossipd lb status -all": ".groups",
    "gossipd members": ".members[].addr",
    "gossipd members -agree": ".agree",
    "gossipd members -watch": ".change",
    "gossipd query": ".Responses",
    "gossipd resolve": ".places",
    "gossipd simulate": ".sizes",
    "gossipd top": ".self .handlers",
    "gossipd why": ".timeline",
    "lb-order request": ".kind",
  }),
  ...outputsIn("src/http/", {
    "GET /healthz": ".ok",
    "GET /readyz": ".ready",
    "GET /v1/chronicle": ".entries",
    "GET /v1/events": ".suspicion",
    "GET /v1/events reset": ".why",
    "GET /v1/handlers": ".journal",
    "GET /v1/handlers/log": ".runs",
    "GET /v1/lb": ".keeper",
    "GET /v1/members": "[].name",
    "GET /v1/openapi.json": ".openapi",
    "GET /v1/resolve": ".places",
    "GET /v1/self": ".startedAt",
    "POST /v1/event": ".sent",
    "POST /v1/handlers/rerun": ".leftOut",
    "POST /v1/lb": ".done",
    "POST /v1/query": ".responses",
    "HTTP error": ".error",
  }),
  ...outputsIn("src/", {
    "gossipd-reach request": ".node .port .application",
    "gossipd-reach response": ".alive .reach",
    "gossipd-view request": ".ask",
    "gossipd-view response": ".digest .present",
    "gossipd-why request": ".within .page",
    "gossipd-why response": ".v .items",
    "lb-drained response": ".inUse",
    "lb-status response": ".applied .holds",
    "lb-status response for a virtual IP": ".holder .holds",
  }),
  ...outputsIn("src/lb/", { "status.json": ".keeper" }),
  ...movedFrom(
    "src/agent/",
    outputsIn("src/handlers/journal/", {
      "journal header": ".gossipdHandlerJournal",
      "journal members": ".script .present",
      "journal run start": ".run .startedAt",
      "journal run end": ".ended",
    }),
  ),
  ...movedFrom(
    "src/handler/",
    outputsIn("src/handlers/script/", { "state handler input": ".members" }),
  ),
];

/** Prints a line of the report. */
export function printResult(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Prints progress, a warning or an error. */
export function printMessage(line: string): void {
  process.stderr.write(`${line}\n`);
}

/** Prints a measurement to the test output. */
export function tell(line: string): void {
  process.stdout.write(`    ${line}\n`);
}

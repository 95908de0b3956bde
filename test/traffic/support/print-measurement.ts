/** Prints a measurement to the test output. */
export function printMeasurement(line: string): void {
  process.stdout.write(`    ${line}\n`);
}

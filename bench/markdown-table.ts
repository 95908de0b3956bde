/** Formats rows as a Markdown table. The first row is the header, and figures are right-aligned. */
export function formatMarkdownTable(lines: readonly (readonly (string | number)[])[]): string {
  const [head = [], ...rows] = lines;
  const rule = head.map((_, column) => (column === 0 ? "---" : "---:"));
  return [head, rule, ...rows].map((cells) => `| ${cells.join(" | ")} |\n`).join("");
}

/** Results as text for a terminal, and as docs/internals/figures.md. */
import type { Result } from './harness.ts';

const number = (value: number): string =>
  Math.abs(value) >= 100 ? value.toFixed(0) : value.toFixed(value >= 10 ? 1 : 2);

export function asText(result: Result): string {
  return result.figures
    .map(
      (figure) =>
        `  ${figure.what}: median ${number(figure.median)} ${figure.unit} ` +
        `(${number(figure.min)} to ${number(figure.max)})`,
    )
    .join('\n');
}

const command = (name: string): string => `\`npm run bench -- --only ${name}\``;

/** The first marker lists the benchmarks of a table. Each table names its own machine. */
const markedTable = /(?<=<!-- figures: ([^>]+) -->\n).*?(?=<!-- end of figures -->)/gs;

/**
 * Returns the page with the rows of these results replaced. Throws if a result has no table, or if a table would mix
 * rows from two machines.
 */
export function withResults(page: string, machine: string[], results: Result[]): string {
  const unplaced = new Map(results.map((result) => [result.name, result]));
  const after = page.replace(markedTable, (table, list: string) => {
    const names = list.split(' ');
    const kept = names.filter((name) => !unplaced.has(name));
    if (kept.length === names.length) return table;
    if (kept.length > 0 && machine.slice(0, 2).some((line) => !table.includes(line)))
      throw new Error(`This table was measured on another machine. Add --only ${kept.join(' --only ')}`);
    const rows = names.flatMap((name) => {
      const result = unplaced.get(name);
      unplaced.delete(name);
      return result === undefined ? table.split('\n').filter((line) => line.includes(command(name))) : rowsOf(result);
    });
    return `${tableOf(machine, rows)}\n`;
  });
  if (unplaced.size > 0) throw new Error(`Add ${[...unplaced.keys()].join(' ')} to a "figures:" marker of the page`);
  return after;
}

function tableOf(machine: string[], rows: string[]): string {
  return `Measured on ${machine.join('; ')}.

| figure | median | range | runs | measured by |
|---|---|---|---|---|
${rows.join('\n')}`;
}

function rowsOf({ name, figures }: Result): string[] {
  return figures.map((figure) => {
    const cells = [
      `${figure.what} (${figure.unit})`,
      number(figure.median),
      figure.values.length === 1 ? '' : `${number(figure.min)} to ${number(figure.max)}`,
      String(figure.values.length),
      command(name),
    ];
    return `| ${cells.join(' | ')} |`;
  });
}

/** Results as text for a terminal, and as docs/figures.md. */
import type { FigureResult, Result } from './harness.ts';

const number = (value: number): string =>
  Math.abs(value) >= 100 ? value.toFixed(0) : value.toFixed(value >= 10 ? 1 : 2);

function target({ target }: FigureResult): string {
  if (target === undefined) return 'none, for comparison';
  return 'atMost' in target ? `at most ${target.atMost}` : `at least ${target.atLeast}`;
}

function verdict({ met }: FigureResult): string {
  if (met === null) return '';
  return met ? ': met' : ': MISSED';
}

export function asText(result: Result): string {
  return result.figures
    .map(
      (figure) =>
        `  ${figure.what}: median ${number(figure.median)} ${figure.unit} ` +
        `(${number(figure.min)} to ${number(figure.max)}), target ${target(figure)}${verdict(figure)}`,
    )
    .join('\n');
}

const command = (name: string): string => `\`npm run bench -- --only ${name}\``;

/**
 * Renders docs/figures.md. Rows of benchmarks that did not run are kept from `before`, the current page. Throws if
 * those rows were measured on another machine.
 */
export function asMarkdown(machine: string[], results: Result[], all: string[], before: string): string {
  // Keep the sections after the table. They name their own machines.
  const [first = ''] = before.split('\n## ');
  const kept = first.split('\n').filter((line) => line.startsWith('| '));
  const rows = all.flatMap((name) => {
    const result = results.find((one) => one.name === name);
    return result === undefined ? kept.filter((line) => line.includes(command(name))) : rowsOf(result);
  });
  const isOther = machine.slice(0, 2).some((line) => !first.includes(line));
  if (results.length < all.length && isOther) {
    throw new Error('docs/figures.md was measured on another machine: run all benchmarks to use --write');
  }
  return `# Figures

Made by \`npm run bench -- --write\`; do not edit this table by hand. ${tableOf(machine, rows)}
${before.slice(first.length)}`;
}

const ownTable = (name: string): RegExp =>
  new RegExp(`(?<=<!-- figures: ${name} -->\\n).*?(?=<!-- end of figures -->)`, 's');

/** A benchmark with markers in the page has its own table, so it can be measured on another machine than the others. */
export const hasOwnTable = (page: string, name: string): boolean => ownTable(name).test(page);

/** Replaces the result's own table, if the page has one. */
export const withOwnTable = (page: string, machine: string[], result: Result): string =>
  page.replace(ownTable(result.name), () => `${tableOf(machine, rowsOf(result))}\n`);

function tableOf(machine: string[], rows: string[]): string {
  return `Measured on:

${machine.map((line) => `- ${line}`).join('\n')}

| figure | target | median | min | max | runs | met | measured by |
|---|---|---|---|---|---|---|---|
${rows.join('\n')}`;
}

function rowsOf({ name, figures }: Result): string[] {
  return figures.map((figure) => {
    const cells = [
      `${figure.what} (${figure.unit})`,
      target(figure),
      number(figure.median),
      number(figure.min),
      number(figure.max),
      String(figure.values.length),
      figure.met === null ? '' : figure.met ? 'yes' : '**no**',
      command(name),
    ];
    return `| ${cells.join(' | ')} |`;
  });
}

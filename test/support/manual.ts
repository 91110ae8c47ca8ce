/** Reads commands and their output from the documentation, so that tests can compare them with the product. */
import { readFileSync } from 'node:fs';

export const readDocument = (path: string): string => readFileSync(new URL(`../../${path}`, import.meta.url), 'utf8');

export interface ShownCommand {
  host: string;
  argv: string[];
  output: string[];
}

/** The commands of docs/operating/install.md (`host1# …`), each with the output that the page shows. */
export function installGuide(): ShownCommand[] {
  const commands = readDocument('docs/operating/install.md').matchAll(
    /^(host\d)# (.*)\n([\s\S]*?)(?=^host\d# |^```)/gm,
  );
  return [...commands].map(([, host = '', command = '', output = '']) => ({
    host,
    argv: command.replace(/ +#.*/, '').split(' '),
    output: output.split('\n').filter((line) => !['', '…'].includes(line.trim())),
  }));
}

/** Masks what differs between two runs: keys, hashes, durations, other numbers and column widths. */
const mask = (line: string): string =>
  line
    .replace(/\b([A-Z0-9]{4}-){2}/, 'KEY-')
    .replace(/\b[0-9a-f]{6,}(-dirty)?\b/g, '#')
    .replace(/\b(\d+m )?[\d.]+m?s\b/g, '#')
    .replace(/\d+/g, '#')
    .replace(/\s+/g, ' ')
    .trim();

/** Returns the lines of `shown` that `printed` does not have in this order. `…` stands for the rest of a line. */
export function missingLines(shown: string[], printed: string): string[] {
  let rest = printed.split('\n').map(mask);
  return shown.filter((line) => {
    const [start = '', omitted] = mask(line).split('…');
    const at = rest.findIndex((one) => (omitted === undefined ? one === start : one.startsWith(start.trim())));
    rest = rest.slice(at + 1);
    return at === -1;
  });
}

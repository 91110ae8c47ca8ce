/** Runs a program on a real terminal, and plays the person in front of it. */
import { once } from 'node:events';
import { stripVTControlCharacters } from 'node:util';
import { onTestFinished } from 'vitest';
import { startOnTerminal } from '../../src/sandbox/one-off/streams.ts';
import { waitFor } from './wait.ts';

export interface Terminal {
  /** All output so far, without escape sequences and carriage returns. */
  text(): string;
  /** Waits for the text, after the previous match. */
  waitFor(wanted: string | RegExp, timeoutMs?: number): Promise<void>;
  /** Enter is '\r', and Ctrl-C is '\x03'. */
  type(keys: string): void;
  resize(rows: number, columns: number): void;
  /** Closes the window. The end of the test does that too. */
  close(): void;
  /** The exit code, as a shell reports it. */
  exited: Promise<number | null>;
}

/** The terminal is an xterm of 30 rows and 100 columns. For a program on a test host, pass `host.command(argv)`. */
export function openTerminal(argv: string[], options: { cwd?: string; env?: Record<string, string> } = {}): Terminal {
  const env = { ...(process.env as Record<string, string>), ...options.env };
  const window = { rows: 30, columns: 100, term: 'xterm' };
  const { child, stdin, stdout, resize, hangUp } = startOnTerminal(argv, { cwd: options.cwd ?? '/', env }, window);
  onTestFinished(hangUp);
  let output = '';
  let seen = 0;
  stdin.on('error', () => {});
  stdout.setEncoding('utf8').on('data', (chunk: string) => {
    output += chunk;
  });
  const text = (): string => stripVTControlCharacters(output).replaceAll('\r', '');
  return {
    text,
    async waitFor(wanted, timeoutMs = 60_000) {
      const find = (): boolean => {
        const rest = text().slice(seen);
        const match = typeof wanted === 'string' ? wanted : wanted.exec(rest)?.[0];
        if (match === undefined || !rest.includes(match)) throw new Error(`the terminal shows:\n${text()}`);
        seen += rest.indexOf(match) + match.length;
        return true;
      };
      await waitFor(`${wanted} on the terminal`, find, { timeoutMs });
    },
    type: (keys) => void stdin.write(keys),
    resize: (rows, columns) => resize({ rows, columns }),
    close: hangUp,
    exited: once(child, 'close').then(([code]) => code),
  };
}

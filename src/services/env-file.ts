/**
 * Parses a service's environment file in the syntax of systemd's `EnvironmentFile=`. The file holds secrets, so a
 * problem names a line number and never any content. Root's programs use it, so it has no dependencies.
 */
import { readFileSync, statSync } from 'node:fs';
import { errno } from '../base/files.ts';
import type { HostFacts } from './messages.ts';

export interface EnvFile {
  /** The valid assignments. */
  values: Record<string, string>;
  /** The first problem, or ''. */
  problem: string;
}

const maxBytes = 128 * 1024;

/** Lines that systemd would ignore or copy to the journal are problems. */
export function parseEnvFile(text: string): EnvFile {
  if (/^\uFEFF|[\0\uFFFD]/.test(text)) return { values: {}, problem: 'save it as UTF-8 without a byte order mark' };
  const values = new Map<string, string>();
  let problem = '';
  // A comment, or a name followed by quoted parts and an unquoted rest. Quotes inside that rest are literal.
  const entries =
    /[#;][^\r\n]*|(?=[^ \t\r\n])([^=\r\n]*)(?:=[ \t]*((?:(?:'[^']*'|"(?:[^"\\]|\\.)*")[ \t]*)*)((?:[^\\\r\n]|\\.?)*))?/gs;
  for (const { 0: entry, 1: key, 2: quoted = '', 3: rest, index } of text.matchAll(entries)) {
    const name = key?.trimEnd();
    const wrong = problemOf(entry, name, rest);
    if (wrong !== '') problem ||= `line ${text.slice(0, index).split('\n').length}: ${wrong}`;
    else if (name !== undefined) values.set(name, unquote(quoted) + unescapeRest(rest ?? ''));
  }
  return { values: Object.fromEntries(values), problem };
}

function problemOf(entry: string, name: string | undefined, rest: string | undefined): string {
  // Versions of systemd disagree on whether such a comment continues.
  if (name === undefined) return entry.endsWith('\\') ? 'a comment must not end with a backslash' : '';
  if (/^export\s/.test(name)) return 'remove "export" and write NAME=value';
  if (rest === undefined) return 'expected NAME=value';
  if (!/^[A-Za-z_]\w*$/.test(name)) return 'a name has only letters, digits and underscores, and starts with no digit';
  return /^["']/.test(rest) ? 'a quote is not closed' : '';
}

const escaped = (_match: string, character: string): string => (/[\r\n]/.test(character) ? '' : character);

function unquote(parts: string): string {
  return [...parts.matchAll(/'([^']*)'|"((?:[^"\\]|\\.)*)"/gs)]
    .map(([, single, double = '']) => single ?? double.replace(/\\(["\\`$\n])/g, escaped))
    .join('');
}

function unescapeRest(rest: string): string {
  const characters: string[] = rest.match(/\\.?|./gs) ?? [];
  const end = characters.findLastIndex((one) => one !== ' ' && one !== '\t') + 1;
  return characters
    .slice(0, end)
    .join('')
    .replace(/\\(.?)/gs, escaped);
}

/** The inverse of `parseEnvFile`. */
export function formatEnvFile(values: Record<string, string>): string {
  return Object.entries(values)
    .map(([name, value]) => `${name}="${value.replace(/["\\`$]/g, '\\$&')}"\n`)
    .join('');
}

/** A missing file sets nothing. A problem begins with `prefix`. Never throws. */
export function readEnvFile(path: string, prefix = `${path}: `): EnvFile {
  try {
    const stats = statSync(path);
    if (!stats.isFile() || stats.size > maxBytes)
      return { values: {}, problem: `${prefix}expected a file of at most 128 KiB` };
    const { values, problem } = parseEnvFile(readFileSync(path, 'utf8'));
    return { values, problem: problem && `${prefix}${problem}` };
  } catch (error) {
    return { values: {}, problem: errno(error) === 'ENOENT' ? '' : `${prefix}cannot be read (${errno(error)})` };
  }
}

/** Checks the file for required variables. An empty value counts as missing. `defaults` is the manifest's `env`. */
export function envFacts(
  envFile: string,
  requires: string[],
  defaults: Record<string, string> = {},
): Pick<HostFacts, 'missing' | 'envFile' | 'envProblem'> {
  const { values, problem } = readEnvFile(envFile);
  const all = new Map(Object.entries({ ...defaults, ...values }));
  return { missing: requires.filter((name) => !all.get(name)), envFile, envProblem: problem };
}

/**
 * Reads a `.env` file. dotenv decides what a value is, but it silently skips a line that it does not understand, and cuts
 * `pa#ss`. So this file finds the entries, and passes them to dotenv one by one. No message quotes a value.
 */
import { parse } from 'dotenv';
import { findPasteArtifact } from '../../base/user-text.ts';
import { ClusterError } from '../../errors.ts';

export interface DotenvEntry {
  /** The number of its first line. */
  line: number;
  name: string;
  value: string;
  /** Reasons why the value may not be the intended one. Each continues "the value of NAME …". */
  doubts: string[];
}

const assignment = /^\s*(?:export\s+)?([\w.-]+)(?:\s*=|:\s)/;
/** A quoted value, which may have several lines, with its comment. */
const quotedValue = /^[^\S\n]*(['"`])(?:\\\1|(?!\1).)*\1[^\S\n]*(?:#[^\n]*)?(?=\n|$)/s;

/** Returns the entries in the order of the file. Throws ClusterError 'usage' with the number of the first invalid line. */
export function parseDotenv(file: string): DotenvEntry[] {
  const text = file.replace(/\r\n?/g, '\n');
  const entries: DotenvEntry[] = [];
  for (let at = 0, line = 1; at < text.length;) {
    const { length, entry } = readEntry(text.slice(at), line);
    if (entry !== undefined) entries.push(entry);
    line += text.slice(at, at + length).split('\n').length;
    at += length + 1;
  }
  return entries;
}

/** Reads the comment or entry at the start of `text`. Its `length` excludes the final newline. */
function readEntry(text: string, line: number): { length: number; entry?: DotenvEntry } {
  const [first = ''] = text.split('\n', 1);
  const invalid = (problem: string, next: string): ClusterError => {
    const artifact = findPasteArtifact(first)?.replace('line 1', `line ${line}`);
    return new ClusterError('usage', 'the environment file is invalid', {
      seen: artifact ?? `line ${line}: ${problem}`,
      next,
    });
  };
  // A semicolon begins a comment in systemd's syntax.
  if (/^\s*([#;]|$)/.test(first)) return { length: first.length };
  const [head, name = ''] = assignment.exec(first) ?? [];
  if (head === undefined)
    throw invalid('expected NAME=value', 'begin a comment with #, and put a value of several lines in quotes');
  if (!/^[A-Za-z_]\w{0,127}$/.test(name))
    throw invalid('invalid name', 'use at most 128 letters, digits and underscores, with no digit first');
  const [quoted] = quotedValue.exec(text.slice(head.length)) ?? [];
  const written = quoted ?? first.slice(head.length);
  if (/[\0\uFFFD]/.test(written)) throw invalid('the value is not text', 'save the file as UTF-8');
  // Without quotes, only a space and # begin a comment, as in Compose. NUL hides every other # from dotenv.
  const given = quoted ?? written.replace(/\s#.*/s, '').trim().replaceAll('#', '\0');
  if (quoted === undefined && /^['"`]/.test(given) && !/^(.).*\1$/s.test(given))
    throw invalid('a quote is not closed, or text follows it', 'put the whole value in one pair of quotes');
  const value = (parse(`VALUE=${given}`).VALUE ?? '').replaceAll('\0', '#');
  return { length: head.length + written.length, entry: { line, name, value, doubts: doubtsAbout(written, value) } };
}

function doubtsAbout(written: string, value: string): string[] {
  return [
    /\$(\{\w|\(\w|[A-Z][A-Z0-9]*_[A-Z]|(HOME|PATH|PWD|PORT)\b)/.test(value) &&
      !/^\s*'/.test(written) &&
      'seems to refer to a variable or command, but is stored as written; single quotes silence this note',
    /\n(export )?[A-Z][A-Z0-9_]*=(?![=\n])/.test(written) &&
      'includes later lines that look like variables; check its closing quote',
    /^[\u2018-\u201f]|[\p{Cf}\u00a0]/u.test(value) &&
      'has typographic quotes or an invisible character, which are stored too',
  ].filter((doubt) => doubt !== false);
}

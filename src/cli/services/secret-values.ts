/** Reads and checks the names and values of secrets. No error quotes text that could be a value. */
import { createReadStream } from 'node:fs';
import { resolve } from 'node:path';
import { errno } from '../../base/files.ts';
import { decodeText } from '../../base/user-text.ts';
import type { Context } from '../../client/context.ts';
import { ClusterError } from '../../errors.ts';
import { isReservedName, isSecretName, maxSecrets, maxValueBytes } from '../../services/secrets/format.ts';
import { readInput } from '../secret-input.ts';

const maxNotes = 2 * maxSecrets;

/** Throws ClusterError 'usage'. */
export function checkSecretName(name: string): void {
  if (isReservedName(name)) throw new ClusterError('usage', `${name} cannot be a secret, because the host sets it`);
  if (isSecretName(name)) return;
  throw new ClusterError('usage', 'invalid name of a secret', {
    wanted: 'at most 128 letters, digits and underscores, with no digit first, such as DATABASE_URL',
  });
}

function checkValue(name: string, value: string): void {
  // An empty pipe usually means that the command before it has failed.
  if (value.trim() === '')
    throw new ClusterError('usage', `the value of ${name} is empty`, {
      next: 'check where the value comes from; `claudecluster secrets remove` deletes a secret',
    });
  if (/[\0\uFFFD]/.test(value))
    throw new ClusterError('usage', `the value of ${name} is not text`, {
      wanted: 'UTF-8 without NUL bytes, because it becomes an environment variable',
      next: 'encode it, for example with base64',
    });
  const bytes = Buffer.byteLength(value);
  if (bytes > maxValueBytes)
    throw new ClusterError('usage', `the value of ${name} is too large`, {
      seen: `${bytes} bytes`,
      wanted: `at most ${maxValueBytes} bytes`,
    });
}

function readBytes(ctx: Context, file: string, prompt: string): Promise<Buffer> {
  const reading =
    file === '-' ? ctx.readInput(prompt, true) : readInput(createReadStream(resolve(ctx.cwd, file)), ctx.stderr, '');
  return reading.catch((cause: unknown) => {
    const seen = errno(cause) || (cause instanceof Error ? cause.message : String(cause));
    throw new ClusterError('usage', `cannot read ${file === '-' ? 'standard input' : 'the file of --from'}`, { seen });
  });
}

/** Only a byte order mark selects UTF-16, so that binary data is not mistaken for it. */
function normalise(bytes: Buffer): string {
  const hasMark = /^(fffe|feff|efbbbf)/.test(bytes.toString('hex', 0, 3));
  return (hasMark ? decodeText(bytes) : bytes.toString()).replaceAll('\r\n', '\n');
}

/**
 * Reads a value from standard input or a prompt. Unless `raw` is set, it drops a byte order mark, converts CRLF, and
 * drops the newline after a single line. Several lines keep theirs, which OpenSSH requires of a key.
 */
export async function readValue(ctx: Context, name: string, raw: boolean): Promise<string> {
  const bytes = await readBytes(ctx, '-', `Type or paste the value of ${name} (it is not shown) and press Enter: `);
  const value = raw ? bytes.toString() : normalise(bytes).replace(/^([^\n]*)\n+$/, '$1');
  checkValue(name, value);
  return value;
}

/** Reads a `.env` file, or standard input for '-'. The notes are for the user. Throws ClusterError 'usage'. */
export async function readValues(
  ctx: Context,
  file: string,
): Promise<{ values: Map<string, string>; notes: string[] }> {
  const bytes = await readBytes(ctx, file, 'Paste the NAME=value lines (they are not shown) and press Enter: ');
  const { parseDotenv } = await import('./dotenv.ts');
  const entries = parseDotenv(decodeText(bytes));
  const lastLines = new Map(entries.map(({ name, line }) => [name, line]));
  const values = new Map<string, string>();
  const notes: string[] = [];
  for (const { line, name, value, doubts } of entries) {
    const note = (text: string): number => notes.push(`line ${line}: ${text}`);
    // The last line of a wrapped base64 value looks like a name with an empty value.
    const shown = value === '' && /[a-z]/.test(name) ? 'the variable' : name;
    if (lastLines.get(name) !== line) note(`${shown} is skipped, because line ${lastLines.get(name)} sets it again`);
    else if (isReservedName(name)) note(`${name} is skipped, because the host sets it`);
    else if (value.trim() === '') note(`${shown} is skipped, because it is empty; a stored value stays`);
    else {
      checkValue(name, value);
      values.set(name, value);
      for (const doubt of doubts) note(`the value of ${name} ${doubt}`);
    }
  }
  if (values.size === 0 || values.size > maxSecrets)
    throw new ClusterError('usage', 'the environment file is invalid', {
      seen: [`${values.size} variables to set`, ...(values.size === 0 ? notes.slice(0, 3) : [])].join('; '),
      wanted: `1 to ${maxSecrets} lines of NAME=value`,
    });
  return {
    values,
    notes:
      notes.length > maxNotes
        ? [...notes.slice(0, maxNotes), `${notes.length - maxNotes} more notes are not shown`]
        : notes,
  };
}

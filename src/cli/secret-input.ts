/** Reads a token or secret from a file, standard input or a prompt. Secrets are never passed as arguments. */
import { readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { createInterface } from 'node:readline';
import type { Readable } from 'node:stream';
import { errno } from '../base/files.ts';
import { decodeText } from '../base/user-text.ts';
import type { Context, Output } from '../client/context.ts';
import { ClusterError } from '../errors.ts';

/** Far larger than any token, key or secret. */
const bytesMax = 1 << 20;

interface SecretSource {
  /** The name used in the prompt and in errors, such as "token". */
  what: string;
  /** The option that names the file. */
  flag: string;
  /** A file, or - for standard input. */
  file: string;
}

/** Throws ClusterError 'usage' if the input is unreadable or empty. */
export async function readSecretInput(ctx: Context, { what, flag, file }: SecretSource): Promise<string> {
  const from = file === '-' ? 'standard input' : file;
  const bytes = await read(ctx, file, what).catch((cause: unknown) => {
    const seen = errno(cause) || (cause instanceof Error ? cause.message : String(cause));
    throw new ClusterError('usage', `cannot read the ${what} from ${from}`, { seen }, cause);
  });
  const text = decodeText(bytes).trim();
  if (text !== '') return text;
  throw new ClusterError('usage', `no ${what} in ${from}`, {
    seen: `${bytes.length} bytes of whitespace`,
    wanted: `the ${what}`,
    next: `pass it on standard input with ${flag} -, or specify a file that contains it`,
  });
}

async function read(ctx: Context, file: string, what: string): Promise<Buffer> {
  return file === '-'
    ? ctx.readInput(`Paste the ${what} (it is not shown) and press Enter: `)
    : readFileSync(resolve(ctx.cwd, file));
}

/**
 * Reads all of standard input. On a terminal it shows the prompt and reads one line without echo.
 * It reads a stream because Node.js makes pipes non-blocking: a plain read fails with EAGAIN if the writer is slow.
 */
export async function readInput(
  input: Readable & { isTTY?: boolean },
  prompts: Pick<Output, 'write'>,
  prompt: string,
): Promise<Buffer> {
  if (input.isTTY === true) return readLine(input, prompts, prompt);
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of input) {
    chunks.push(Buffer.from(chunk as Uint8Array));
    bytes += (chunk as Uint8Array).length;
    if (bytes > bytesMax) throw new Error(`more than ${bytesMax} bytes`);
  }
  return Buffer.concat(chunks);
}

/** Reads the first non-blank line. Ctrl-D ends the input, and Ctrl-C ends the process. */
async function readLine(input: Readable, prompts: Pick<Output, 'write'>, prompt: string): Promise<Buffer> {
  await prompts.write(prompt);
  // Without an output stream, readline does not echo.
  const lines = createInterface({ input, terminal: true });
  let isInterrupted = false;
  lines.once('SIGINT', () => {
    isInterrupted = true;
    lines.close();
  });
  let given = '';
  try {
    for await (const line of lines) {
      given = line.trim();
      if (given !== '') break;
    }
  } finally {
    lines.close();
    await prompts.write('\n');
  }
  if (isInterrupted) process.kill(process.pid, 'SIGINT');
  return Buffer.from(given);
}

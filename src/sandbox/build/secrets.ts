/** Keeps a build's secrets out of its log, and chooses those that packing searches its release for. */
import { StringDecoder } from 'node:string_decoder';
import { orElse } from '../../base/files.ts';
import { publicPrefix } from '../../project/pack/variable-notes.ts';
import type { Variables } from '../../services/environment.ts';
import { createMask } from '../../services/secrets/mask.ts';

/** The passwords in the addresses of mirrors and proxies. A name without a password is a token. */
export function passwordsIn(env: Variables): string[] {
  const logins = Object.values(env).flatMap((value) => [...value.matchAll(/https?:\/\/(?:[^:/\s]*:)?([^/\s]+)@/gi)]);
  return logins.flatMap(([, password = '']) => [password, orElse(() => decodeURIComponent(password), password)]);
}

const lineCharsMax = 64 * 1024;

/** Yields the output as text. A secret may span two chunks, so with secrets each line waits for its end. */
export async function* maskOutput(output: AsyncIterable<Buffer>, values: string[]): AsyncGenerator<string> {
  const mask = createMask(values);
  // Percent-encoding and JSON's escapes are the longest forms.
  const formCharsMax = 6 * Math.max(0, ...values.map((value) => Buffer.byteLength(value)));
  const decoder = new StringDecoder();
  let pending = '';
  for await (const chunk of output) {
    pending += decoder.write(chunk);
    const end =
      values.length === 0 ? pending.length : Math.max(pending.lastIndexOf('\n'), pending.lastIndexOf('\r')) + 1;
    if (end > 0) yield mask(pending.slice(0, end));
    pending = pending.slice(end);
    if (pending.length <= lineCharsMax + formCharsMax) continue;
    const text = mask(pending);
    yield text.slice(0, -formCharsMax);
    pending = text.slice(-formCharsMax);
  }
  pending += decoder.end();
  if (pending !== '') yield mask(pending);
}

/** Shorter values appear by chance. */
const searchedCharsMin = 8;

/** A public variable is listed so that the pages contain it. */
export const searchedSecrets = (secrets: Variables): Map<string, string> =>
  new Map(
    Object.entries(secrets).filter(([name, value]) => value.length >= searchedCharsMin && !publicPrefix.test(name)),
  );

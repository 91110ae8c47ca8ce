import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import { readInput, readSecretInput } from './secret-input.ts';
import { fakeWorld } from './testing/fakes.ts';

const context = join(import.meta.dirname, 'compose/system-context.ts');
/** A command that prints "ready", then echoes its input. */
const command = `
  import { systemContext } from ${JSON.stringify(context)};
  const ctx = systemContext(process, process.exit);
  await ctx.stdout.write('ready\\n');
  await ctx.stdout.write(String(await ctx.readInput('')));`;

it('a command waits for a token that reaches standard input late and in parts', async () => {
  const child = spawn(process.execPath, ['--input-type=module', '-e', command], { stdio: 'pipe' });
  const errors = text(child.stderr);
  await once(child.stdout, 'data');
  child.stdin.write('CC1.');
  child.stdin.end('abc\n');
  expect([await text(child.stdout), await errors]).toEqual(['CC1.abc\n', '']);
});

function terminal(): { input: PassThrough & { isTTY: boolean }; shown: string[]; modes: boolean[] } {
  const modes: boolean[] = [];
  const setRawMode = (on: boolean): void => void modes.push(on);
  return { input: Object.assign(new PassThrough(), { isTTY: true, setRawMode }), shown: [], modes };
}

it('a token is read from a terminal after a prompt, without echo, until Enter', async () => {
  const { input, shown, modes } = terminal();
  const read = readInput(input, { write: async (chunk) => void shown.push(String(chunk)) }, 'Token: ');
  input.write('\r  CC1.abc \r');
  expect(String(await read)).toBe('CC1.abc');
  expect(shown).toEqual(['Token: ', '\n']);
  // Echo is restored.
  expect(modes).toEqual([true, false]);
});

it('Ctrl-D at the token prompt is a usage error that explains how to pass a token', async () => {
  const { input, shown } = terminal();
  const read = readInput(input, { write: async (chunk) => void shown.push(String(chunk)) }, 'Token: ');
  input.write('\u0004');
  const given = await read;
  expect(given).toHaveLength(0);
  const { ctx } = fakeWorld(undefined, { readInput: async () => given });
  await expect(readSecretInput(ctx, { what: 'token', flag: '--token-file', file: '-' })).rejects.toMatchObject({
    code: 'usage',
    message: 'no token in standard input',
    detail: { next: expect.stringContaining('--token-file -') },
  });
});

it('a token larger than 1 MiB is refused', async () => {
  const input = new PassThrough();
  const { ctx } = fakeWorld(undefined, { readInput: (prompt) => readInput(input, ctx.stderr, prompt) });
  const read = readSecretInput(ctx, { what: 'token', flag: '--token-file', file: '-' });
  input.write(Buffer.alloc(2 << 20));
  await expect(read).rejects.toThrow('cannot read the token from standard input');
});

import { closeSync, openSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { type OutputStream, outputOf } from './system-context.ts';

const root = tempDir('output');
const files: number[] = [];
afterAll(() => {
  for (const fd of files) closeSync(fd);
  removeDir(root);
});

/** A stream like the one that Node.js creates for this path. `write` is used only for pipes and terminals. */
function streamTo(path: string, write: OutputStream['write'] = () => undefined): OutputStream {
  const fd = openSync(path, 'a');
  files.push(fd);
  return { fd, isTTY: false, columns: 80, rows: 24, on: vi.fn(), write } as unknown as OutputStream;
}

describe('command output', () => {
  it('to a file is written completely', async () => {
    const file = join(root, 'out.txt');
    const output = outputOf(streamTo(file), vi.fn());
    await output.write('one\n');
    await output.write(Buffer.from('two\n'));
    expect(output.failure()).toBeNull();
    expect(readFileSync(file, 'utf8')).toBe('one\ntwo\n');
  });

  it('to a full disk reports the failure and stops the command', async () => {
    const stopped = vi.fn();
    const output = outputOf(streamTo('/dev/full'), stopped);
    await output.write('one\n');
    await output.write('two\n');
    expect(output.failure()).toMatchObject({ readerGone: false, seen: expect.stringContaining('ENOSPC') });
    expect(stopped).toHaveBeenCalledOnce();
  });

  it('to /dev/null is not a failure', async () => {
    const output = outputOf(streamTo('/dev/null'), vi.fn());
    await output.write('one\n');
    expect(output.failure()).toBeNull();
  });

  it('to a terminal keeps colours and removes other control sequences', async () => {
    const seen: string[] = [];
    const write: OutputStream['write'] = (chunk, done) => {
      seen.push(String(chunk));
      done();
    };
    const output = outputOf({ ...streamTo('/dev/null', write), isTTY: true } as OutputStream, vi.fn());
    await output.write('\u001b[31mbad\u001b[0m\t1.0\u001b]0;title\u0007 \u001b[2Jnode\u202e\n');
    await output.write(Buffer.from('\u001b[?25l'));
    expect(seen).toEqual(['\u001b[31mbad\u001b[0m\t1.0 ]0;title   [2Jnode \n', '\u001b[?25l']);
  });
});

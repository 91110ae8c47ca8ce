import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { getPriority } from 'node:os';
import { afterEach, describe, expect, it } from 'vitest';
import { nodeCommandNice, setNice } from './priority.ts';

let child: ChildProcess | undefined;
afterEach(() => void child?.kill('SIGKILL'));

function sleeper(detached: boolean): number {
  child = spawn('sleep', ['60'], { detached, stdio: 'ignore' });
  if (child.pid === undefined) throw new Error('sleep did not start');
  return child.pid;
}

const sessionNice = (pid: number): string | null => {
  const file = `/proc/${pid}/autogroup`;
  return existsSync(file) ? (/nice (-?\d+)/.exec(readFileSync(file, 'utf8'))?.[1] ?? null) : null;
};

describe('the priority of a process', () => {
  it('applies to its threads, and to its session if it leads one', () => {
    const pid = sleeper(true);
    const grouped = sessionNice(pid) !== null;
    setNice(pid, nodeCommandNice);
    expect(getPriority(pid)).toBe(nodeCommandNice);
    if (grouped) expect(sessionNice(pid)).toBe(String(nodeCommandNice));
  });

  it('does not apply to a session that another process leads', () => {
    const pid = sleeper(false);
    const before = sessionNice(process.pid);
    setNice(pid, nodeCommandNice);
    expect(getPriority(pid)).toBe(nodeCommandNice);
    expect(sessionNice(process.pid)).toBe(before);
  });

  it('is not set if the process does not exist', () => {
    expect(() => setNice(2 ** 30, nodeCommandNice)).not.toThrow();
  });
});

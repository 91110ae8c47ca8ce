/** A running `claudecluster database connect`. */
import type { ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';

export interface LocalPort {
  url: string;
  port: number;
  user: string;
  password: string;
  stderr(): string;
  /** Presses Ctrl-C, and returns the exit code. */
  close(): Promise<number | null>;
}

/** Returns when the command, which has pipes and --json, has printed its URL. */
export async function localPortOf(child: ChildProcess): Promise<LocalPort> {
  if (child.stdout === null || child.stderr === null) throw new Error('the command has no pipes');
  const closed = once(child, 'close');
  let stderr = '';
  child.stderr.on('data', (chunk) => {
    stderr += chunk;
  });
  const [line] = await Promise.race([once(createInterface(child.stdout), 'line'), closed]);
  if (typeof line !== 'string' || !line.includes('"url"')) throw new Error(`no URL: ${line}\n${stderr}`);
  const close = async (): Promise<number | null> => {
    child.kill('SIGINT');
    return (await closed)[0];
  };
  return { ...JSON.parse(line), stderr: () => stderr, close };
}

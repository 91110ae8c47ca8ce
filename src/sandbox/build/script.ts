/** Runs a build's script, and explains its failure. */
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { namesIn, quietly } from '../../base/files.ts';
import { createTail } from '../../base/process-output.ts';
import { realTimers, within } from '../../base/within.ts';
import { ClusterError } from '../../errors.ts';
import { shellCodeOf } from '../one-off/serve.ts';
import { preparePipes, type Surroundings, signalGroup } from '../one-off/streams.ts';
import { adviseOn } from './advice.ts';
import { maskOutput } from './secrets.ts';

export interface Script {
  /** The field of the manifest. */
  name: 'install' | 'build';
  script: string;
}

export interface ScriptOptions extends Surroundings {
  /** The values to mask. */
  hidden: string[];
  /** Whether the build has its own Node.js. */
  hasNode: boolean;
  /** Kills the script. */
  signal: AbortSignal;
  /** A pending promise pauses the script. */
  log(text: string): Promise<void>;
  onSpawn?: ((pid: number) => void) | undefined;
}

/** One pipe keeps the order of all output. The shell uses the script's name in its messages. */
const launcher = 'exec /bin/sh -ec "$0" "$1" </dev/null 2>&1';
/** A process that has escaped may keep the output open. */
const lastOutput = { polls: 20, everyMs: 100 };

/** Leaves no process behind. Throws ClusterError 'release-invalid' if the script fails or is killed, or errno errors. */
export async function runScript({ name, script }: Script, options: ScriptOptions): Promise<void> {
  const { cwd, hidden, hasNode, signal, log } = options;
  const id = randomUUID();
  const start = await preparePipes({ cwd, env: { ...options.env, CLAUDECLUSTER_BUILD: id } });
  const { child, stdin, stdout, stderr } = start(['/bin/sh', '-c', launcher, script, name]);
  const kill = (): void => signalGroup(child, 'SIGKILL');
  const tail = createTail(32 * 1024);
  let isSending = false;
  const passOutput = async (): Promise<void> => {
    for await (const text of maskOutput(stdout, hidden)) {
      tail.add(Buffer.from(text));
      isSending = true;
      await log(text);
      isSending = false;
    }
  };
  const drained = passOutput().catch(() => {});
  try {
    const exited = once(child, 'exit') as Promise<[number | null, NodeJS.Signals | null]>;
    if (child.pid !== undefined) options.onSpawn?.(child.pid);
    signal.addEventListener('abort', kill);
    if (signal.aborted) kill();
    const exitCode = shellCodeOf(...(await exited));
    kill();
    killDaemons(`CLAUDECLUSTER_BUILD=${id}`);
    // The time that a slow client takes does not count.
    for (let idle = 0; idle < lastOutput.polls; idle += Number(!isSending || signal.aborted))
      if ((await within(realTimers, lastOutput.everyMs, drained)) !== null) break;
    if (exitCode === 0) return;
    const next = adviseOn({ exitCode, output: tail.text(), hasNode }).replaceAll('begin `build`', `begin \`${name}\``);
    const evidence = tail.text().trimEnd().split('\n').filter(Boolean).slice(-10);
    throw new ClusterError(
      'release-invalid',
      `${name === 'build' ? 'the build' : '`install`'} failed with exit code ${exitCode}`,
      {
        next,
        evidence: evidence.map((line) => line.slice(0, 300)),
      },
    );
  } finally {
    signal.removeEventListener('abort', kill);
    for (const stream of [stdin, stdout, stderr]) stream.destroy();
  }
}

/** The daemons of tools such as Turborepo and Gradle leave the process group, but keep the build's environment. */
function killDaemons(variable: string): void {
  for (const pid of namesIn('/proc').filter((name) => /^\d+$/.test(name)))
    quietly(() => readFileSync(`/proc/${pid}/environ`).includes(variable) && process.kill(Number(pid), 'SIGKILL'));
}

/** rclone's S3 server with one bucket. It checks signatures. Only long lists use it, because it needs micromamba. */
import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { condaProgram } from './conda.ts';
import { waitFor } from './wait.ts';

export interface Bucket {
  /** As restic names it. Append a path for each repository. */
  url: string;
  port: number;
  env: { AWS_ACCESS_KEY_ID: string; AWS_SECRET_ACCESS_KEY: string };
  /** It has the objects as files. */
  dir: string;
  stop(): Promise<void>;
}

/** Listens in the fleet's network, or else on loopback. */
export async function startBucket(fleet?: { inLan: string[] }): Promise<Bucket> {
  const top = mkdtempSync(join(tmpdir(), 'claudecluster-s3-'));
  const dir = join(top, 'bucket');
  mkdirSync(dir);
  const address = fleet === undefined ? '127.0.0.1' : '10.77.0.200';
  const env = { AWS_ACCESS_KEY_ID: 'onlyatest', AWS_SECRET_ACCESS_KEY: randomBytes(20).toString('hex') };
  const rclone = [condaProgram('rclone', '1.73.3'), 'serve', 's3', top, '--addr', `${address}:0`, '--config', ''];
  const server = spawn('setpriv', ['--pdeathsig=KILL', ...(fleet?.inLan ?? []), ...rclone, '--etag-hash', ''], {
    env: { PATH: process.env.PATH, HOME: top, RCLONE_AUTH_KEY: `"${Object.values(env).join()}"` },
    stdio: ['ignore', 'ignore', 'pipe'],
  });
  const exited = once(server, 'exit');
  let log = '';
  server.stderr.on('data', (chunk) => {
    log = (log + chunk).slice(0, 10_000);
  });
  const port = await waitFor('the S3 server', () => Number(/http:\/\/[\d.]+:(\d+)/.exec(log)?.[1]) || false, {
    timeoutMs: 60_000,
  });
  return {
    url: `s3:http://${address}:${port}/bucket`,
    port,
    env,
    dir,
    async stop() {
      server.kill('SIGKILL');
      await exited;
      rmSync(top, { recursive: true, force: true });
    },
  };
}

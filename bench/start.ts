import { execFileSync } from 'node:child_process';
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { compileVariables, saveCompileCache } from '../src/release/compile-cache.ts';
import { releasePath } from '../src/release/store.ts';
import { readVersion } from '../test/support/builds.ts';
import { dist } from '../test/support/cli.ts';
import { nowMs } from '../test/support/wait.ts';
import type { Benchmark } from './harness.ts';

const config =
  'nodeId: n1\nrole: worker\nlisten: 127.0.0.1:1\nvoters: [127.0.0.1:1]\ntls: { ca: a, cert: b, key: c }\n';

/** The environment is empty, because NODE_EXTRA_CA_CERTS slows every start and would flatter the ratios. */
const node = (args: string[], env = {}): Buffer => execFileSync(process.execPath, args, { env, maxBuffer: 64 << 20 });

function timeMs(...args: string[]): number {
  const beganMs = nowMs();
  node(args);
  return nowMs() - beganMs;
}

export const start: Benchmark = {
  name: 'start',
  title: 'the start of a command, without and with the compile cache',
  runs: 21,
  figures: {
    version: { what: '`version`, as a multiple of `node -e 0`', unit: 'x' },
    versionCached: { what: 'the same with the compile cache', unit: 'x' },
    status: { what: '`node status`, which parses the configuration, as a multiple of `node -e 0`', unit: 'x' },
    statusCached: { what: 'the same with the compile cache', unit: 'x' },
  },
  async open({ dir }) {
    const { buildHash } = readVersion(dist);
    cpSync(dist, releasePath(dir, buildHash), { recursive: true });
    const [plain, cached] = [join(dist, 'index.js'), join(releasePath(dir, buildHash), 'index.js')];
    saveCompileCache(dir, buildHash, node([cached, 'self-test'], compileVariables));
    writeFileSync(join(dir, 'config.yaml'), config);
    const status = ['node', 'status', '--config', join(dir, 'config.yaml')];
    return async () => {
      const bareMs = timeMs('-e', '0');
      return {
        version: timeMs(plain, 'version') / bareMs,
        versionCached: timeMs(cached, 'version') / bareMs,
        status: timeMs(plain, ...status) / bareMs,
        statusCached: timeMs(cached, ...status) / bareMs,
      };
    };
  },
};

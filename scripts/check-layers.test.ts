import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { check } from './check-layers.js';

const made: string[] = [];
afterEach(() => {
  for (const dir of made.splice(0)) rmSync(dir, { recursive: true, force: true });
});

/** Writes the files to a temporary tree and returns its violations. */
function checked(files: Record<string, string>): string[] {
  const root = mkdtempSync(join(tmpdir(), 'layers-'));
  made.push(root);
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(root, name)), { recursive: true });
    writeFileSync(join(root, name), text);
  }
  return check(root);
}

const empty = 'export const nothing = 0;\n';

describe('the layer check', () => {
  it('passes on this repository', () => {
    expect(check(join(import.meta.dirname, '..'))).toEqual([]);
  });

  it('allows an import from a lower layer', () => {
    const text = "import { nothing } from '../../release/store.ts';\nexport const also = nothing;\n";
    expect(checked({ 'src/guard/trial/guard.ts': text, 'src/release/store.ts': empty })).toEqual([]);
  });

  const broken: { rule: string; files: Record<string, string>; says: RegExp }[] = [
    {
      rule: 'an import that goes upwards',
      files: { 'src/release/store.ts': "import '../guard/trial/guard.ts';\n", 'src/guard/trial/guard.ts': empty },
      says: /^src\/release\/store\.ts:1: imports '\.\.\/guard\/trial\/guard\.ts': release may not import upwards$/,
    },
    {
      rule: 'an upward type import, with its line number',
      files: { 'src/ports/agent.ts': "\nimport type { T } from '../guard/t.ts';\n", 'src/guard/t.ts': empty },
      says: /^src\/ports\/agent\.ts:2: .*ports may not import upwards/,
    },
    {
      rule: 'an upward re-export',
      files: { 'src/base/files.ts': "export { nothing } from '../guard/t.ts';\n", 'src/guard/t.ts': empty },
      says: /^src\/base\/files\.ts:1: .*base may not import upwards/,
    },
    {
      rule: 'an upward import at run time',
      files: { 'src/base/files.ts': "export const t = () => import('../guard/t.ts');\n", 'src/guard/t.ts': empty },
      says: /^src\/base\/files\.ts:1: .*base may not import upwards/,
    },
    {
      rule: 'an engine that knows Raft',
      files: { 'src/rollout/drive.ts': "import '../ports/raft.ts';\n", 'src/ports/raft.ts': empty },
      says: /rollout knows neither Raft nor services/,
    },
    {
      rule: "a deployment that uses the update's planner",
      files: { 'src/deploy/a.ts': "import '../cluster/update/gates.ts';\n", 'src/cluster/update/gates.ts': empty },
      says: /deploy may not use the update's strategy/,
    },
    {
      rule: 'a clock in the engine',
      files: { 'src/rollout/plan.ts': 'export const now = Date.now();\n' },
      says: /time and randomness must come from a port here/,
    },
    {
      rule: 'a client that imports the daemon',
      files: { 'src/client/connect.ts': "import '../daemon/log.ts';\n", 'src/daemon/log.ts': empty },
      says: /client and daemon may not import each other/,
    },
    {
      rule: 'an import between two front ends',
      files: { 'src/mcp/tools.ts': "import '../cli/cli.ts';\n", 'src/cli/cli.ts': empty },
      says: /mcp and cli may not import each other/,
    },
    {
      rule: 'an adapter imported outside the composition roots',
      files: {
        'src/release/transfer.ts': "import '../adapters/rsync/argv.ts';\n",
        'src/adapters/rsync/argv.ts': empty,
      },
      says: /only daemon\/compose and cli\/compose may import an adapter/,
    },
    {
      rule: 'an adapter that imports from a higher layer',
      files: { 'src/adapters/etcd/store.ts': "import '../../cluster/keys.ts';\n", 'src/cluster/keys.ts': empty },
      says: /an adapter may import only adapters, base, ports, errors\.ts/,
    },
    {
      rule: "a library among the guard's dependencies",
      files: {
        'src/guard/trial/guard-main.ts': "import '../../base/files.ts';\n",
        'src/base/files.ts': "import { z } from 'zod';\nexport const t = z;\n",
      },
      says: /^src\/base\/files\.ts:1: imports 'zod': the guard may import only Node\.js builtins and our own files$/,
    },
    {
      rule: 'a library that a program of root loads indirectly, although another one may',
      files: {
        'src/root/programs/helper.ts': "import '../../base/a.ts';\n",
        'src/root/programs/service-helper.ts': "import '../../base/a.ts';\n",
        'src/base/a.ts': "import type { T } from 'pino';\nexport const load = () => import('zod');\n",
      },
      says: /^src\/root\/programs\/service-helper\.ts -> src\/base\/a\.ts: root may not load zod$/,
    },
    {
      rule: "the daemon's code in a program of root",
      files: { 'src/root/programs/new.ts': "import '../../agent/a.ts';\n", 'src/agent/a.ts': empty },
      says: /root may not load src\/agent\/a\.ts/,
    },
    {
      rule: 'a computed import in a program of root',
      files: { 'src/root/programs/new.ts': 'import(process.argv[2]);\n' },
      says: /root may not load a computed name/,
    },
    {
      rule: "root's code in the daemon",
      files: { 'src/daemon/a.ts': "import '../root/a.ts';\n", 'src/root/a.ts': empty },
      says: /only cli and operator may import root/,
    },
    {
      rule: 'a clock in the pure core',
      files: { 'src/cluster/update/plan-update.ts': 'export const at = () => Date.now();\n' },
      says: /^src\/cluster\/update\/plan-update\.ts:1: Date\.now: time and randomness must come from a port here$/,
    },
    {
      rule: 'randomness in the pure core',
      files: { 'src/cluster/update/plan-update.ts': 'export const any = () => Math.random();\n' },
      says: /Math\.random: time and randomness/,
    },
    {
      rule: 'a use of AbortSignal.any',
      files: { 'src/cluster/members/m.ts': '/** Not AbortSignal.any: */\nexport const one = AbortSignal.any([]);\n' },
      says: /^src\/cluster\/members\/m\.ts:2: AbortSignal\.any: /,
    },
    {
      rule: 'a timer module in the guard',
      files: {
        'src/guard/trial/guard.ts': "export * from 'node:timers/promises';\n",
      },
      says: /use the clock port here/,
    },
    {
      rule: 'an import cycle',
      files: { 'src/guard/a.ts': "import './b.ts';\n", 'src/guard/b.ts': "import './a.ts';\n" },
      says: /import cycle: src\/guard\/a\.ts -> src\/guard\/b\.ts -> src\/guard\/a\.ts/,
    },
    {
      rule: 'an import cycle in the simulation',
      files: { 'sim/world/a.ts': "import './b.ts';\n", 'sim/world/b.ts': "import type { T } from './a.ts';\n" },
      says: /import cycle: sim\/world\/a\.ts -> sim\/world\/b\.ts -> sim\/world\/a\.ts/,
    },
    {
      rule: 'a folder without a layer',
      files: { 'src/attic/a.ts': "import '../base/files.ts';\n", 'src/base/files.ts': empty },
      says: /attic\/ has no layer/,
    },
    {
      rule: 'an import from outside src/',
      files: { 'src/base/a.ts': "import '../../test/b.ts';\n", 'test/b.ts': empty },
      says: /src\/ may import only from src\//,
    },
  ];
  it.each(broken)('reports $rule', ({ files, says }) => {
    expect(checked(files)).toEqual([expect.stringMatching(says)]);
  });
});

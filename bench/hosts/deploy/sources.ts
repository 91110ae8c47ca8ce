/** The applications that the server builds. Each has the manifest that `deploy` proposes, with the benchmark's soak. */
import { execFileSync } from 'node:child_process';
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse } from 'yaml';
import { proposeManifest } from '../../../src/project/proposals/propose.ts';
import { nextJs, scriptOf } from '../../../test/apps/support/generators.ts';
import { generateOnce } from '../../../test/apps/support/project.ts';
import { type App, nodeRedWithDomain } from './apps.ts';

export interface Source extends App {
  title: string;
  /** The commands of the script. */
  commands: { install: string; build: string };
  /** Returns a directory into which npm has installed its package manager. Default: it uses npm. */
  tools?(): Promise<string>;
}

function proposedIn(dir: string, domain: string): object {
  const proposal = proposeManifest(dir, { build: { isUnattended: true }, domain: [domain] });
  if (proposal === null) throw new Error(`deploy proposes no manifest for ${dir}`);
  return parse(proposal.text) as object;
}

const nodeRed: Source = {
  ...nodeRedWithDomain,
  title: 'Node-RED, 9,400 files',
  commands: { install: 'npm ci', build: 'true' },
  async create(cwd) {
    await nodeRedWithDomain.create(cwd);
    rmSync(join(cwd, 'node_modules'), { recursive: true });
    execFileSync('npm', ['pkg', 'set', `scripts.start=${nodeRed.run}`, '--prefix', cwd]);
  },
  // Node-RED listens before its flows have started. These flows only answer requests, so two releases can run together.
  manifest: (dir) => ({
    ...proposedIn(dir, 'flows.test'),
    run: nodeRed.run,
    health: '/',
    ready: `${nodeRed.ready}s`,
    overlap: true,
    access: 'public',
  }),
};

const generated = async (part: string): Promise<string> => join(await generateOnce(scriptOf(nextJs)), part);

const next: Source = {
  title: 'Next.js',
  name: nextJs.name,
  domain: 'web.test',
  run: 'node node_modules/next/dist/bin/next start',
  ready: 60,
  drain: 0,
  commands: { install: 'pnpm install --frozen-lockfile', build: 'pnpm run build' },
  tools: () => generated('.tools'),
  async create(dir) {
    const excluded = ['node_modules', '.next', '.git'].map((name) => `--exclude=/${name}`);
    execFileSync('rsync', ['-a', ...excluded, `${await generated(nextJs.name)}/`, dir]);
  },
  manifest: (dir) => ({ ...proposedIn(dir, 'web.test'), health: '/' }),
  async change(dir, version) {
    writeFileSync(join(dir, 'app/page.js'), `export default function Home() { return <main>web ${version}</main>; }`);
  },
};

export const sources = { 'node-red': nodeRed, next };

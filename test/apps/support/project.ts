/** An application's directory, with a shell on the machine that builds it. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, delimiter, dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, inject } from 'vitest';
import { undoAfterPart } from '../../../scripts/checks/leftovers.js';
import { nodeFor, runtimePackage } from '../../../scripts/lib/runtime.js';
import type { Host } from '../../hosts/support/host.ts';
import { architecture } from '../../hosts/support/packages.ts';
import { cache } from '../../hosts/support/tree.ts';
import { patience } from '../../support/patience.ts';

const run = promisify(execFile);

export interface Project {
  /** Its directory, as this process sees it. */
  dir: string;
  /** Its directory, as the host that deploys it sees it. */
  dirOnHost: string;
  /** Runs a script in its directory. Returns standard output, and throws at the first command that fails. */
  sh(script: string): Promise<string>;
  read(path: string): string;
  write(path: string, text: string): void;
  /** Replaces the first match. Throws if there is none, because then the generator's output has changed. */
  replace(path: string, pattern: string | RegExp, text: string): void;
}

export function projectIn(dir: string, rest: Pick<Project, 'dirOnHost' | 'sh'>): Project {
  const read = (path: string): string => readFileSync(join(dir, path), 'utf8');
  const write = (path: string, text: string): void => {
    mkdirSync(dirname(join(dir, path)), { recursive: true });
    writeFileSync(join(dir, path), text);
  };
  return {
    ...rest,
    dir,
    read,
    write,
    replace(path, pattern, text) {
      const changed = read(path).replace(pattern, text);
      if (changed === read(path)) throw new Error(`${path} does not contain ${pattern}:\n${changed}`);
      write(path, changed);
    },
  };
}

/** Runs a command in the project on the host that deploys it. Prints and returns what its user would see. */
export async function typeIn(host: Host, project: Project, argv: string[], exitCode = 0): Promise<string> {
  const inProject = ['env', '-C', project.dirOnHost, 'sh', '-c', 'exec "$@" 2>&1', 'sh'];
  const { code, stdout } = await host.run([...inProject, ...argv], { timeoutMs: 300_000 * patience });
  console.log(`$ ${argv.join(' ')}\n${stdout}`);
  expect(code, stdout).toBe(exitCode);
  // A warning about a tested recipe would teach users to ignore warnings.
  expect(stdout).not.toMatch(/^warning:/im);
  return stdout;
}

/** The project in an existing directory of the host. */
export function projectOn(host: Host, dirOnHost: string): Project {
  const sh = (script: string): Promise<string> => host.ok(['env', '-C', dirOnHost, 'sh', '-ec', script]);
  return projectIn(join(host.root, dirOnHost), { dirOnHost, sh });
}

/** Generates a project on the host, with its Debian packages. */
export async function debianProject(host: Host, generate: string): Promise<Project> {
  const project = projectOn(host, '/root/project');
  await host.ok(['mkdir', project.dirOnHost]);
  await project.sh(generate);
  return project;
}

/** Runs a script once on this machine, which reaches the npm registry. Returns the cached directory with its files. */
export async function generateOnce(generate: string): Promise<string> {
  const name = `app-${createHash('sha256')
    .update(generate + runtimePackage(architecture()).version)
    .digest('hex')
    .slice(0, 12)}`;
  const cached = join(cache, name);
  if (!existsSync(cached)) {
    const fresh = join(cache, `${name}.${process.pid}`);
    undoAfterPart('rm', '-rf', '--one-file-system', fresh);
    try {
      mkdirSync(join(fresh, 'project'), { recursive: true });
      await shellWithHostsNode(join(fresh, 'project'), generate);
      if (!existsSync(cached)) renameSync(join(fresh, 'project'), cached);
    } finally {
      rmSync(fresh, { recursive: true, force: true });
    }
  }
  return cached;
}

/** Generates a project on this machine. The hosts can only read it. */
export async function npmProject(generate: string): Promise<Project> {
  const cached = await generateOnce(generate);
  const name = basename(cached);
  const dir = join(inject('packages'), name);
  // An earlier file of the same run may have changed its copy.
  rmSync(dir, { recursive: true, force: true });
  await run('cp', ['-a', cached, dir]);
  return projectIn(dir, { dirOnHost: `/packages/${name}`, sh: (script) => shellWithHostsNode(dir, script) });
}

async function shellWithHostsNode(cwd: string, script: string): Promise<string> {
  const path = [dirname(await nodeFor(architecture())), join(cwd, '.tools/node_modules/.bin'), process.env.PATH];
  // Vitest and `npm run` set these for the repository.
  const inherited = Object.entries(process.env).filter(([key]) => !/^(NODE_ENV|npm_config_local_prefix)$/.test(key));
  const env = {
    ...Object.fromEntries(inherited),
    ...Object.fromEntries(['CACHE', 'CONFIG', 'DATA', 'STATE'].map((kind) => [`XDG_${kind}_HOME`, join(cache, 'xdg')])),
    PATH: path.join(delimiter),
    CI: 'true',
    NEXT_TELEMETRY_DISABLED: '1',
  };
  return (await run('sh', ['-ec', `exec 2>&1\n${script}`], { cwd, env, maxBuffer: 1 << 26 }).catch(withOutput)).stdout;
}

function withOutput(error: Error & { stdout?: string }): never {
  throw new Error(`${error.message}\n${error.stdout?.slice(-4_000)}`);
}

/** Node-RED with a package of its own workspace, and the way in which a host stores the releases of a service. */
import { readdirSync, readlinkSync } from 'node:fs';
import { basename } from 'node:path';
import { expect } from 'vitest';
import { stringify } from 'yaml';
import { isBuildHash } from '../../../src/base/build-hash.ts';
import { namesIn } from '../../../src/base/files.ts';
import { npmProject, type Project } from '../../apps/support/project.ts';
import { state } from './cluster.ts';
import type { Host } from './host.ts';
import type { App } from './services.ts';

/** The path leads through a link from the layer into the release. */
export const versionFile = 'node_modules/local/version';

/** Each request for / reads from node_modules, so it fails if that directory is missing for a moment. */
const settings = `module.exports = {
  uiHost: '127.0.0.1',
  uiPort: process.env.PORT,
  httpAdminMiddleware: (request, response, next) =>
    request.url === '/' ? response.end(require('fs').readFileSync(__dirname + '/${versionFile}')) : next(),
};`;

export async function createFlows(): Promise<Project> {
  const project = await npmProject('npm init --yes && npm install --save-exact node-red@5.0.7');
  await project.sh('ln -s ../packages/local node_modules/local');
  project.write('settings.js', settings);
  return project;
}

export function writeFlows(project: Project, version: string, fields: object = {}): App {
  const manifest = {
    name: 'flows',
    run: 'node_modules/.bin/node-red --settings settings.js --userDir $STATE_DIRECTORY --no-telemetry',
    domain: 'flows.test',
    overlap: true,
    health: '/',
    stopSignal: 'SIGINT',
    soak: '1s',
    ...fields,
  };
  project.write('claudecluster.yaml', stringify(manifest));
  project.write('packages/local/version', `flows ${version}\n`);
  return { name: 'flows', version, dir: project.dirOnHost };
}

export const runInFlows = (host: Host, script: string): Promise<string> =>
  host.ok(['claudecluster', 'run', 'flows', '--', 'sh', '-ec', script]);

/** The paths, owners, modes, link targets, sizes and file times that the application sees. */
export function viewOfFlows(host: Host): Promise<string> {
  // Owners are names, because a service that was removed may get another uid.
  const list = `find "$(pwd -P)" -printf '%p %y %u %g %m %l' -type f -printf ' %s %T@\\n' -o -printf '\\n'`;
  return runInFlows(host, `cat ${versionFile}; ${list} | sort`);
}

/** A failure shows only the first lines that differ. */
export async function expectSameView(host: Host, before: string): Promise<void> {
  const after = await viewOfFlows(host);
  const onlyIn = (view: string, other: string): string[] => {
    const known = new Set(other.split('\n'));
    return view
      .split('\n')
      .filter((line) => !known.has(line))
      .slice(0, 5);
  };
  expect(before).toContain('/node_modules/node-red/red.js f root root ');
  expect({ lost: onlyIn(before, after), added: onlyIn(after, before) }).toEqual({ lost: [], added: [] });
}

export const releaseOn = (host: Host, name: string): string =>
  basename(readlinkSync(state(host, `services/${name}/dist`)));

export const layersOn = (host: Host, name: string): string[] =>
  namesIn(state(host, `services/${name}/layers`)).filter(isBuildHash);

/** Outside the service's units, the mount point of a layer is empty. */
export function formOf(host: Host, name: string, release = releaseOn(host, name)): 'flat' | 'layered' {
  return readdirSync(state(host, `services/${name}/releases/${release}/node_modules`)).length > 0 ? 'flat' : 'layered';
}

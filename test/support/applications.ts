/** Copies the applications of contrib/examples with changes, and deploys them through the CLI. */
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { parse, stringify } from 'yaml';
import type { DeployReport } from '../../src/client/services/result.ts';
import type { ServiceDetail } from '../../src/deploy/service-api.ts';
import { type CliResult, cliOk, repoRoot } from './cli.ts';
import type { DevCluster } from './dev-cluster.ts';
import { type ProcessInfo, processesUsing } from './processes.ts';
import { tempDir } from './temp.ts';
import { waitFor } from './wait.ts';

const programs = { node: 'server.js', python: 'server.py', shell: 'report.sh' };
export type Example = keyof typeof programs;

export interface Variant {
  /** Fields that replace those of the example's manifest. */
  manifest?: Record<string, unknown>;
  /** Code that runs before and after the example's own. */
  before?: string;
  after?: string;
}

export interface Application {
  name: string;
  version: string;
  /** A directory or an archive. */
  path: string;
}

/** The copy listens on loopback only and has a short soak. */
export function application(example: Example, version: string, variant: Variant = {}): Application {
  const path = tempDir('app');
  cpSync(join(repoRoot, 'contrib/examples', example), path, { recursive: true });
  const read = (file: string): string => readFileSync(join(path, file), 'utf8');
  const write = (file: string, text: string): void => writeFileSync(join(path, file), text);
  const original = parse(read('claudecluster.yaml'));
  const manifest = { ...original, soak: '500ms', ...variant.manifest };
  const { name } = manifest;
  // A version manager's python3 may depend on the user's home directory.
  const searchPath = example === 'python' ? { PATH: '/usr/bin:/bin' } : {};
  write(
    'claudecluster.yaml',
    stringify({ ...manifest, env: { ...original.env, ...manifest.env, ...searchPath, HOST: '127.0.0.1' } }),
  );
  const [first, ...rest] = read(programs[example]).split('\n');
  write(programs[example], [first, variant.before, ...rest, variant.after].join('\n'));
  if (example === 'node') write('package.json', JSON.stringify({ ...JSON.parse(read('package.json')), name, version }));
  return { name, version, path };
}

export const deployArgs = ({ path, version }: Application): string[] => ['deploy', path, '--version', version, '--yes'];

export interface Client {
  /** Runs a command and expects its exit code. Default 0. */
  run(args: string[], code?: number): Promise<CliResult>;
  /** Runs `deploy --json` and expects its exit code. Returns the last line. */
  deploy(app: Application, code?: number, flags?: string[]): Promise<DeployReport>;
  show(name: string): Promise<ServiceDetail>;
  /** Waits until no deployment runs and exactly these hosts are healthy on this version. Returns their URLs. */
  runsOn(app: Pick<Application, 'name' | 'version'>, hosts: string[]): Promise<string[]>;
}

/** @param config the client configuration; default: the operator's */
export function clientOf(cluster: DevCluster, config = cluster.config): Client {
  const run: Client['run'] = async (args, code = 0) => {
    const result = await cluster.cli(args, { config });
    expect(result.code, `${args.join(' ')}\n${result.stdout.slice(-3000)}${result.stderr}`).toBe(code);
    return result;
  };
  const show: Client['show'] = async (name) =>
    (await cliOk(['services', 'show', name, '--json'], { config })).json.at(-1) as ServiceDetail;
  return {
    run,
    show,
    deploy: async (app, code, flags = []) =>
      (await run([...deployArgs(app), '--json', ...flags], code)).json.at(-1) as DeployReport,
    runsOn: ({ name, version }, hosts) =>
      eventually(`${name} ${version} to run on ${hosts.join(', ')}`, async () => {
        const { nodes, deployment } = await show(name);
        expect(nodes).toMatchObject(hosts.map((nodeId) => ({ nodeId, healthy: true, release: { version } })));
        return deployment?.outcome !== null && nodes.flatMap(({ url }) => url ?? []);
      }),
  };
}

/** `waitFor` with a pause that suits a condition which starts the CLI. */
export const eventually = <T>(what: string, condition: Parameters<typeof waitFor<T>>[1]): Promise<T> =>
  waitFor(what, condition, { timeoutMs: 90_000, everyMs: 500 });

export async function get(url: string): Promise<string> {
  const response = await fetch(url, { headers: { connection: 'close' }, signal: AbortSignal.timeout(30_000) });
  return (await response.text()).trim();
}

/** The processes of a service on one node, or those of one of its releases. */
export const instanceProcesses = (cluster: DevCluster, nodeId: string, name: string, release = ''): ProcessInfo[] =>
  processesUsing(join(cluster.dir, nodeId, 'services', name, 'releases', release));

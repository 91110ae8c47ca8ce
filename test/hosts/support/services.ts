/** Deploys variants of contrib/examples on hosts, with the commands of an operator. */
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, expect } from 'vitest';
import { parse, stringify } from 'yaml';
import type { DeployReport } from '../../../src/client/services/result.ts';
import type { ServiceView } from '../../../src/deploy/service-api.ts';
import { repoRoot } from '../../support/cli.ts';
import { waitFor } from '../../support/wait.ts';
import { journal, state } from './cluster.ts';
import type { Host, Ran } from './host.ts';

export interface App {
  name: string;
  version: string;
  /** Its directory on the host that deploys it. */
  dir: string;
}

export interface AppOptions {
  /** Default 'node'. */
  example?: 'node' | 'python' | 'shell';
  /** Replaces fields of the manifest. */
  manifest?: Record<string, unknown>;
  /** JavaScript that the Node.js example runs first. It can use `fs`. */
  first?: string;
  /** JavaScript that it runs last. It can also use `server`. */
  last?: string;
  /** The Node.js example records each start, and listens only after `openGate`. This keeps its trial open. */
  gated?: boolean;
}

const gateOf = (version: string): string => `
  fs.appendFileSync(process.env.STATE_DIRECTORY + '/starts-${version}', '.');
  while (!fs.existsSync(process.env.STATE_DIRECTORY + '/gate-${version}')) await new Promise((go) => setTimeout(go, 100));`;

/** Copies an example to the host. Each call creates a new version. */
export function writeApp(
  host: Host,
  { example = 'node', manifest, first = '', last = '', gated }: AppOptions = {},
): App {
  let minor = 0;
  while (existsSync(join(host.root, `root/app-${minor}`))) minor += 1;
  const [dir, version] = [`/root/app-${minor}`, `${host.name.replace('host', '')}.${minor}.0`];
  const path = (file: string): string => join(host.root, dir, file);
  const read = (file: string): string => readFileSync(path(file), 'utf8');
  cpSync(join(repoRoot, 'contrib/examples', example), path(''), { recursive: true });
  const fields = { ...(parse(read('claudecluster.yaml')) as { name: string }), soak: '1s', ...manifest };
  const { name } = fields;
  writeFileSync(path('claudecluster.yaml'), stringify(fields));
  if (example === 'node') {
    writeFileSync(path('package.json'), JSON.stringify({ ...JSON.parse(read('package.json')), name, version }));
    const parts = ["import fs from 'node:fs';", first, gated ? gateOf(version) : '', read('server.js'), last];
    writeFileSync(path('server.js'), parts.join('\n'));
  }
  return { name, version, dir };
}

export const unitOf = (name: string): string => `claudecluster-service@${name}.service`;
export const dataOf = (host: Host, name: string, file: string): string =>
  join(host.root, 'var/lib/private/claudecluster-services', name, file);

export const openGate = (host: Host, app: App): void =>
  writeFileSync(dataOf(host, app.name, `gate-${app.version}`), '');

/** Returns the first host that has started the gated application `count` times. */
export function waitForStart(hosts: Host[], { name, version }: App, count = 1): Promise<Host> {
  const hasStarted = (host: Host): boolean => {
    const file = dataOf(host, name, `starts-${version}`);
    return existsSync(file) && readFileSync(file).length >= count;
  };
  return waitFor(`start ${count} of ${name} ${version}`, () => hosts.find(hasStarted), { timeoutMs: 60_000 });
}

/** `name` is a service or 'claudecluster'. */
export function isOnTrial(host: Host, name: string): boolean {
  const base = state(host, name === 'claudecluster' ? '' : `services/${name}`);
  return ['trial.json', 'trial.ending.json'].some((file) => existsSync(join(base, file)));
}

export interface Result extends DeployReport {
  code: number;
  /** The report and standard error, for failure messages. */
  text: string;
}

export function resultOf({ code, stdout, stderr }: Ran): Result {
  const last = stdout.trim().split('\n').at(-1) || '{}';
  return { ...(JSON.parse(last) as DeployReport), code, text: `${last}\n${stderr}` };
}

export const deployWords = ({ dir, version }: App): string[] => ['deploy', dir, '--version', version];

/** Runs `deploy`, `stop` or another command that starts a deployment. */
export async function change(host: Host, ...words: string[]): Promise<Result> {
  return resultOf(await host.run(['claudecluster', ...words, '--yes', '--json'], { timeoutMs: 200_000 }));
}

export const deploy = (host: Host, app: App, ...flags: string[]): Promise<Result> =>
  change(host, ...deployWords(app), ...flags);

export async function setSecret(host: Host, service: string, key: string, input: string): Promise<Result> {
  const argv = ['claudecluster', 'secrets', 'set', service, key, '--yes', '--json'];
  return resultOf(await host.run(argv, { input, timeoutMs: 200_000 }));
}

export function expectCommitted(result: Result): void {
  expect([result.code, result.outcome], result.text).toEqual([0, 'committed']);
}

/** Deploys a new version that must be committed. */
export async function deployGood(host: Host, options?: AppOptions): Promise<App> {
  const app = writeApp(host, options);
  expectCommitted(await deploy(host, app));
  return app;
}

/** Waits for the end of the service's latest deployment, also while the daemon is still starting. */
export function waitForResult(host: Host, name: string): Promise<Result> {
  const ended = async (): Promise<Result> => {
    const result = resultOf(await host.run(['claudecluster', 'updates', 'watch', '--service', name, '--json']));
    if (!result.outcome) throw new Error(result.text);
    return result;
  };
  return waitFor(`the deployment of ${name} to end`, ended, { timeoutMs: 90_000, everyMs: 1_000 });
}

/** The response of the application on this port, or '' if there is none. */
export async function answerOf(host: Host, port = 3000): Promise<string> {
  return (await host.run(['curl', '--silent', '--max-time', '20', `http://127.0.0.1:${port}/`])).stdout.trim();
}

export const greetingOf = ({ name, version }: App): string => `${name} ${version}`;

export async function waitForAnswer(host: Host, app: App): Promise<void> {
  const answers = async (): Promise<boolean> => (await answerOf(host)) === greetingOf(app);
  await waitFor(`${greetingOf(app)} to answer on ${host.name}`, answers, { timeoutMs: 60_000, everyMs: 500 });
}

export async function listServices(host: Host): Promise<ServiceView[]> {
  return (JSON.parse(await host.ok(['claudecluster', 'services', '--json'])) as { services: ServiceView[] }).services;
}

/** Waits until `claudecluster services` shows every instance in this state. */
export function waitForState(host: Host, name: string, wanted: string): Promise<ServiceView> {
  const shown = async (): Promise<ServiceView> => {
    const service = (await listServices(host)).find((one) => one.name === name);
    if (service?.nodes.length && service.nodes.every((node) => node.state === wanted)) return service;
    throw new Error(JSON.stringify(service));
  };
  return waitFor(`${name} to be ${wanted}`, shown, { timeoutMs: 60_000, everyMs: 1_500 });
}

/** After a failed test, prints the journals and ends its deployments, so that the following tests can deploy. */
export function recoverAfterFailures(hosts: Host[]): void {
  beforeEach(({ onTestFailed }) => {
    onTestFailed(async () => {
      for (const host of hosts) {
        process.stderr.write(`${await journal(host)}\n`);
        await host.run(['systemctl', 'start', 'claudecluster']);
      }
      const host = hosts[0] as Host;
      for (const { name, deployment } of await listServices(host).catch(() => [])) {
        if (deployment === null || deployment.outcome) continue;
        await host.run(['claudecluster', 'updates', 'abort', '--service', name]);
        await waitForResult(host, name);
      }
    });
  });
}

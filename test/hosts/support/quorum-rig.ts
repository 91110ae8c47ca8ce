/** Deploys a clustered service of contrib/examples, and observes it with a client of its own. The benchmark shares it. */
import { fail } from 'node:assert';
import { spawn } from 'node:child_process';
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { parse, stringify } from 'yaml';
import { repoRoot } from '../../support/cli.ts';
import { patience } from '../../support/patience.ts';
import { waitFor } from '../../support/wait.ts';
import type { Fleet } from './fleet.ts';
import type { Host } from './host.ts';
import { type App, deploy, type Result } from './services.ts';

export interface QuorumProduct {
  /** Its directory in contrib/examples. */
  example: string;
  /** The Debian packages that it needs. */
  also?: string[];
  /** They are set before the first deployment, and the client gets them. */
  secrets?: Record<string, string>;
  /** A JavaScript module that exports `connect(addresses, secrets)`, which returns a QuorumClient. */
  client: URL;
  /** Replaces `ready`, which a bad release uses up. */
  readyS: number;
  /** Edits a copy of the example so that its members fail. */
  spoil(dir: string): void;
  /** Runs before the first deployment. */
  prepare?(hosts: Host[]): Promise<void>;
  /** Hands the leadership over as an operator would, for the benchmark. */
  stepDown?(leader: Host, successor: Host): Promise<unknown>;
}

/** Every call has a time limit. */
export interface QuorumClient {
  /** Resolves if the service has acknowledged the number. */
  write(number: number): Promise<unknown>;
  /** A write may begin before the previous one has ended. */
  overlapping?: boolean;
  readAll(): Promise<number[]>;
  /** Asks one member. Rejects unless it serves and has caught up. */
  probe(address: string): Promise<{ leader: boolean; term?: number }>;
}

export interface ClientOptions {
  module: string;
  addresses: string[];
  secrets: Record<string, string>;
  first: number;
  pauseMs: number;
}

export type ClientEvent =
  | { kind: 'written'; atMs: number; number: number }
  | { kind: 'failed'; reason: string }
  | { kind: 'serves'; atMs: number; askedMs: number; address: string; leader: boolean; term?: number }
  | { kind: 'read'; numbers: number[] };

/** Times are those of the wall clock, which all hosts share. */
export interface Observed {
  /** The acknowledged numbers of this and all earlier clients that the service no longer has. */
  lost: number[];
  written: number;
  longestGapMs: number;
  /** The service's leaders in turn. A host that was elected again appears again. */
  leaders: string[];
  probes: Extract<ClientEvent, { kind: 'serves' }>[];
}

export interface ReleaseOptions {
  version?: string;
  /** Replaces fields of the manifest. */
  manifest?: Record<string, unknown>;
  /** The release's `status` hangs on this host. On any host, it hangs while the state directory has a file `hang`. */
  hangsOn?: Host;
  /** Gets the release's directory, as this machine sees it. */
  edit?: (dir: string) => void;
}

export const soakS = 2;

const manifestOf = (dir: string): { name: string; quorum: { status: string[] } } =>
  parse(readFileSync(join(dir, 'claudecluster.yaml'), 'utf8'));
const exampleDir = (example: string): string => join(repoRoot, 'contrib/examples', example);

/** Copies an example to the host. Each call creates a new release. */
function writeExample(host: Host, example: string, { version, manifest, hangsOn, edit }: ReleaseOptions = {}): App {
  let count = 0;
  while (existsSync(join(host.root, `root/${example}-${count}`))) count += 1;
  const dir = `/root/${example}-${count}`;
  const path = join(host.root, dir);
  cpSync(exampleDir(example), path, { recursive: true });
  const { quorum, ...fields } = manifestOf(path);
  const hangs = `[ -e "$STATE_DIRECTORY/hang" ] || [ "$CLAUDECLUSTER_NODE" = "${hangsOn?.name ?? '-'}" ]`;
  writeFileSync(join(path, 'may-hang'), `#!/bin/sh\nif ${hangs}; then exec sleep 600; fi\nexec "$@"\n`, {
    mode: 0o755,
  });
  const changed = { soak: `${soakS}s`, quorum: { ...quorum, status: ['./may-hang', ...quorum.status] }, ...manifest };
  writeFileSync(join(path, 'claudecluster.yaml'), stringify({ ...fields, ...changed }));
  edit?.(path);
  return { name: fields.name, version: version ?? `${host.name.replace('host', '')}.${count}.0`, dir };
}

export function assertCommitted({ outcome, code, text }: Result): void {
  if (outcome !== 'committed' || code !== 0) throw new Error(`the deployment was not committed: ${text}`);
}

export async function deployExample(host: Host, example: string): Promise<void> {
  assertCommitted(await deploy(host, writeExample(host, example)));
}

export interface Rig {
  product: QuorumProduct;
  /** The service's name. */
  name: string;
  hosts: Host[];
  release(host: Host, options?: ReleaseOptions): App;
  /** Prepares the hosts, sets the secrets and deploys for the first time. */
  deployFirst(options?: ReleaseOptions): Promise<Result>;
  /** Runs `work` while a client writes. Before and after it, all members must serve and a write must succeed. */
  underWrites(work: (view: View) => Promise<unknown>): Promise<Observed>;
}

export interface View {
  /** Waits until these members serve, by default all, and one of them leads. The followers are sorted by name. */
  roles(members?: Host[]): Promise<{ leader: Host; followers: Host[] }>;
}

/** @param pauseMs the client's pause between two writes, which is also the shortest gap that it can measure */
export function createRig(product: QuorumProduct, fleet: Fleet, pauseMs = 100): Rig {
  const { hosts } = fleet;
  const { example, secrets = {} } = product;
  const { name } = manifestOf(exampleDir(example));
  const acknowledged: number[] = [];
  let clients = 0;
  const release: Rig['release'] = (host, options) =>
    writeExample(host, example, {
      ...options,
      manifest: { ready: `${product.readyS * patience}s`, ...options?.manifest },
    });

  return {
    product,
    name,
    hosts,
    release,
    async deployFirst(options) {
      const host = hosts[0] as Host;
      await product.prepare?.(hosts);
      const app = release(host, options);
      for (const [key, input] of Object.entries(secrets)) {
        await host.ok(['env', '-C', app.dir, 'claudecluster', 'secrets', 'set', name, key, '--yes'], { input });
      }
      return deploy(host, app);
    },
    async underWrites(work) {
      const addresses = hosts.map(({ address }) => address);
      const options: ClientOptions = {
        module: product.client.href,
        addresses,
        secrets,
        first: ++clients * 1e6,
        pauseMs,
      };
      const program = fileURLToPath(new URL('quorum-client-main.js', import.meta.url));
      const client = spawn(fleet.nodeInLan, [program, JSON.stringify(options)], { stdio: ['pipe', 'pipe', 'inherit'] });
      const closed = new Promise((resolve) => client.once('close', resolve));
      const probes: Observed['probes'] = [];
      const writtenAtMs: number[] = [];
      let stored: Set<number> | undefined;
      let lastFailure = 'none';
      createInterface({ input: client.stdout }).on('line', (line) => {
        const event = JSON.parse(line) as ClientEvent;
        if (event.kind === 'serves') probes.push(event);
        else if (event.kind === 'read') stored = new Set(event.numbers);
        else if (event.kind === 'failed') lastFailure = event.reason;
        else {
          acknowledged.push(event.number);
          writtenAtMs.push(event.atMs);
        }
      });
      const view: View = { roles: (members = hosts) => waitForRoles(members, probes) };
      const works = async (): Promise<number> => {
        await view.roles();
        const count = writtenAtMs.length;
        const next = (): number => writtenAtMs[count] ?? fail(`the last failed write: ${lastFailure}`);
        return waitFor(`${name} to acknowledge a write`, next, { timeoutMs: 60_000 });
      };
      try {
        const beganMs = await works();
        await work(view);
        await works();
        client.stdin.end();
        await closed;
        if (stored === undefined) throw new Error('the client could not read its writes back; see its output above');
        const times = writtenAtMs.filter((atMs) => atMs >= beganMs);
        return {
          lost: acknowledged.filter((number) => !stored?.has(number)),
          written: times.length,
          longestGapMs: times.reduce((most, atMs, at) => Math.max(most, atMs - (times[at - 1] ?? atMs)), 0),
          leaders: leadersOf(hosts, probes),
          probes,
        };
      } finally {
        client.kill();
      }
    },
  };
}

/** Only answers to questions that were asked after this call count. */
function waitForRoles(members: Host[], probes: Observed['probes']): ReturnType<View['roles']> {
  const sinceMs = Date.now();
  const roles = (): Awaited<ReturnType<View['roles']>> => {
    const latest = members.map((host) =>
      probes.findLast((one) => one.address === host.address && one.askedMs >= sinceMs),
    );
    const [leader, second] = members.filter((_, at) => latest[at]?.leader);
    if (latest.includes(undefined) || leader === undefined || second !== undefined)
      throw new Error(`the answers: ${JSON.stringify(latest)}`);
    return { leader, followers: members.filter((host) => host !== leader) };
  };
  return waitFor(`${members.map(({ name }) => name).join(', ')} to serve with one leader`, roles, {
    timeoutMs: 90_000,
  });
}

function leadersOf(hosts: Host[], probes: Observed['probes']): string[] {
  const turns: Observed['probes'] = [];
  for (const probe of probes.filter(({ leader }) => leader)) {
    const last = turns.at(-1);
    // The old leader's last answer may arrive after the first one of its successor.
    if (last && (probe.askedMs < last.atMs || (probe.address === last.address && probe.term === last.term))) continue;
    turns.push(probe);
  }
  return turns.map(({ address }) => hosts.find((host) => host.address === address)?.name ?? address);
}

/** Reads what a cluster holds, with the commands of the machine's build. Freezing and opening ask the same. */
import { writeFileSync } from 'node:fs';
import type { ServiceDetail } from '../../../src/deploy/service-api.ts';
import { inside, type Machine } from './machine.ts';
import { login, since } from './projects.ts';
import type { Records } from './records.ts';

/** content.json of a fixture. */
export interface Content {
  protocol: number;
  /** The JSON lines that the release has printed, by command. */
  reports: Record<string, unknown[]>;
  /** What the services have answered, by page. */
  pages: Record<string, string>;
  /** The page of `shop` when its snapshot was saved, and before its restore. */
  saved?: string;
  replaced?: string;
  /** The ID of that snapshot, and a moment between two rounds with the page of that time. */
  snapshotId?: string;
  moment?: { at: string; page: string };
  records?: Records;
}

/** The directory from which a project is deployed. */
export const project = `${inside.top}/project`;
export const contentFile = `${inside.top}/content.json`;
export const backupFile = `${inside.top}/backup.db`;
export const caFile = `${inside.top}/domains-ca.pem`;
/** An operator's file that the cluster has issued. */
export const viewerFile = `${inside.top}/ann.yaml`;
/** The directories of services as an installed host stores them. */
export const layeredDir = `${inside.top}/layered`;

export const servicesOf = (protocol: number): string[] =>
  Object.entries({
    shop: since.services,
    notes: since.domains,
    api: since.redis,
    kiosk: since.images,
    ledger: since.localCopies,
  })
    .filter(([, first]) => protocol >= first)
    .map(([name]) => name);

export const showService = async (machine: Machine, name: string): Promise<ServiceDetail> =>
  (await machine.cli(`services show ${name} --json`)).json.at(-1) as ServiceDetail;

export async function readReport(machine: Machine, command: string): Promise<unknown[]> {
  // It replays a rollout that has failed, and exits as that did.
  const code = command.startsWith('updates watch') ? 4 : 0;
  return (await machine.cli(`${command} --json`, { code })).json;
}

/** Saves the CA that `visit` trusts. */
export async function trustDomains(machine: Machine): Promise<void> {
  writeFileSync(machine.outside(caFile), (await machine.cli('domains export-ca')).stdout);
}

async function urlOf(machine: Machine, name: string): Promise<string> {
  const { urls, nodes } = await showService(machine, name);
  return urls?.[0] ?? nodes[0]?.url ?? '';
}

/** Returns the body of a success. That of a failure ends with its status. */
async function get(machine: Machine, url: string, user = ['--user', login]): Promise<string> {
  const trust = url.startsWith('https:') ? ['--cacert', caFile] : [];
  const answer = await machine.run(['curl', '-sS', '-m', '60', '-w', '%{http_code}', ...user, ...trust, url]);
  return answer.endsWith('200') ? answer.slice(0, -3) : answer;
}

export const visit = async (machine: Machine, name: string, path = '/'): Promise<string> =>
  get(machine, (await urlOf(machine, name)) + path);

/** The image has no shell, so this runs a script of the machine in the working directory of its process. */
export function runInKiosk(machine: Machine, script: string): Promise<string> {
  const enter = 'cd "$(dirname "$(grep -slx wait /proc/[0-9]*/comm | head -n 1)")/cwd"';
  return machine.run(['sh', '-ec', `${enter}; ${script}`]);
}

export async function readPages(machine: Machine, protocol: number): Promise<Content['pages']> {
  if (protocol < since.services) return {};
  const shop = await urlOf(machine, 'shop');
  const pages: Content['pages'] = { 'shop/': await get(machine, shop) };
  if (protocol >= since.domains) pages['notes/'] = await visit(machine, 'notes');
  if (protocol >= since.snapshots) pages['shop/assets/2.0.0.txt'] = await get(machine, `${shop}/assets/2.0.0.txt`);
  if (protocol >= since.redis) {
    pages['shop/api'] = await get(machine, `${shop}/api`);
    pages['shop/ without a login'] = (await get(machine, shop, [])).slice(-3);
  }
  if (protocol >= since.overlays) pages.kiosk = await runInKiosk(machine, 'cat receipts/first drafts/first');
  if (protocol >= since.localCopies) pages['ledger/'] = await visit(machine, 'ledger');
  return pages;
}

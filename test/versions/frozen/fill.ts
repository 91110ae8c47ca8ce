/** Makes a release store a little of everything that it knows, with its own commands. */
import { appendFileSync, cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { hashTree } from '../../../src/release/tree-hash.js';
import { readVersion } from '../../support/builds.ts';
import { waitFor } from '../../support/wait.ts';
import {
  backupFile,
  type Content,
  readPages,
  readReport,
  servicesOf,
  showService,
  trustDomains,
  viewerFile,
  visit,
} from './content.ts';
import { asVoter, inside, type Machine } from './machine.ts';
import { login, rarely, since, writeApi, writeKiosk, writeNotes, writeShop } from './projects.ts';

const project = `${inside.top}/project`;
const eventually = <T>(what: string, condition: Parameters<typeof waitFor<T>>[1]): Promise<T> =>
  waitFor(what, condition, { timeoutMs: 180_000, everyMs: 1_000 });

/** A fixture must not expire, so the release issues its certificates of ten years for two centuries. */
const lastingCertificates = `
const yearMs = 365 * 86_400_000;
globalThis.Date = new Proxy(Date, {
  construct(target, args, newTarget) {
    const date = Reflect.construct(target, args, newTarget);
    const years = (date - Date.now()) / yearMs;
    if (typeof args[0] === 'number' && years > 9 && years < 30) date.setTime(+date + 200 * yearMs);
    return date;
  },
});
`;

/** The machine has the release as its build. Leaves the cluster stopped. */
export async function fill(machine: Machine): Promise<Content> {
  const protocol = readVersion(machine.outside(inside.build)).protocol?.max ?? 1;
  const preload = `${inside.top}/lasting.cjs`;
  writeFileSync(machine.outside(preload), lastingCertificates);
  await machine.cli(`dev up --nodes 1 --workers 1 --heartbeat 1s --timeout 3m --detach --dir ${inside.cluster}`, {
    env: { NODE_OPTIONS: `--require=${preload}` },
  });
  await runUpdates(machine);
  if (protocol >= since.backups) await addPeople(machine);
  if (protocol >= since.services) await deployServices(machine, protocol);
  const ofSnapshots = protocol >= since.snapshots && (await saveAndRestore(machine));
  if (protocol >= since.moves) await machine.cli('services move notes --to w1 --yes --accept-downtime');
  if (protocol >= since.redis) await scheduleReboots(machine);

  const reports: Content['reports'] = {};
  for (const command of await listCommands(machine, protocol)) reports[command] = await readReport(machine, command);
  const pages = await readPages(machine, protocol);
  await saveBackup(machine, protocol);
  await machine.cli(`dev down --dir ${inside.cluster}`);
  return { protocol, reports, pages, ...ofSnapshots };
}

/** One update is committed. The other one is rolled back, and its release is quarantined. */
async function runUpdates(machine: Machine): Promise<void> {
  const crash = "if (process.argv.includes('daemon')) { console.error('Error: this build crashes'); process.exit(1); }";
  for (const [name, addition, code] of [
    ['good', '', 0],
    ['crashing', crash, 4],
  ] as const) {
    const dir = machine.outside(`${inside.top}/${name}`);
    cpSync(machine.outside(inside.build), dir, { recursive: true });
    const index = join(dir, 'index.js');
    writeFileSync(index, readFileSync(index, 'utf8').replace('\n', `\n${addition}\n`));
    const version = { ...readVersion(dir), buildHash: (await hashTree(dir)).hash };
    writeFileSync(join(dir, 'version.json'), JSON.stringify(version));
    await machine.cli(`update ${inside.top}/${name} --yes --accept-downtime`, { code });
    await eventually('healthy nodes', async () => {
      const [status] = (await machine.cli('status --json')).json as { nodes: { healthy: boolean }[] }[];
      return status?.nodes.every(({ healthy }) => healthy);
    });
  }
}

async function addPeople(machine: Machine): Promise<void> {
  writeFileSync(machine.outside(viewerFile), (await machine.cli('operator create ann --days 3650')).stdout);
  await machine.cli('notify add chat https://127.0.0.1:8443/hook --only backup.failed');
}

/** `shop` gets two releases and a blocked one. */
async function deployServices(machine: Machine, protocol: number): Promise<void> {
  const deploy = async (write: (dir: string) => void, version = '1.0.0', code = 0): Promise<void> => {
    write(machine.outside(project));
    await machine.cli(`deploy ${project} --version ${version} --yes`, { code });
  };
  await machine.cli('nodes label w1 zone=b');
  appendFileSync(machine.outside(`${inside.top}/shop.env`), `TOKEN=hunter2\nLOGIN=${login}\n`);
  await machine.cli(`secrets set shop --from ${inside.top}/shop.env --yes`);
  if (protocol >= since.redis) await deploy(writeApi);
  if (protocol >= since.images) await deploy(writeKiosk);
  if (protocol >= since.domains) await deploy((dir) => writeNotes(dir, protocol));
  await deploy((dir) => writeShop(dir, protocol, '1.0.0'));
  await deploy((dir) => writeShop(dir, protocol, '1.1.0', true), '1.1.0', 4);
  await deploy((dir) => writeShop(dir, protocol, '2.0.0'), '2.0.0');
  if (protocol >= since.domains) {
    await machine.cli('jobs run shop tidy');
    await trustDomains(machine);
    await add(machine, 'notes', 'note');
  }
  await add(machine, 'shop', 'first');
}

/** Returns the service's page with the new row. */
async function add(machine: Machine, name: string, row: string): Promise<string> {
  await eventually(`the page of ${name}`, async () => (await visit(machine, name)).startsWith(name));
  return visit(machine, name, `/add/${row}`);
}

/** The restore leaves replaced data behind, and the last row tells the present data from both other states. */
async function saveAndRestore(machine: Machine): Promise<Pick<Content, 'saved' | 'replaced'>> {
  await machine.cli(
    `snapshots setup shop --yes --repository ${inside.repository} --restore-file ${inside.restoreFile} --at`,
    { more: [rarely] },
  );
  const saved = await visit(machine, 'shop');
  await machine.cli('snapshots save shop --yes');
  const replaced = await add(machine, 'shop', 'replaced');
  await machine.cli('snapshots restore shop --yes');
  await add(machine, 'shop', 'last');
  return { saved, replaced };
}

/** A local node refuses to reboot, so a schedule is accepted only while its node cannot be asked. */
async function scheduleReboots(machine: Machine): Promise<void> {
  const signalWorker = async (signal: string): Promise<void> => {
    const script = `for p in /proc/[0-9]*; do if grep -qzx "$1" $p/cmdline; then [ $p = /proc/$$ ] || kill -${signal} \${p#/proc/}; fi; done`;
    await machine.run(['sh', '-c', script, 'sh', `${inside.cluster}/w1/config.yaml`]);
  };
  const hasWorker = async (wanted: string): Promise<boolean> => {
    const [status] = (await machine.cli('status --json')).json as { nodes: { status: string }[] }[];
    return status?.nodes[1]?.status === wanted;
  };
  await signalWorker('STOP');
  await eventually('w1 to be offline', () => hasWorker('offline'));
  await machine.cli('nodes reboot w1 --if-needed --boot-timeout 7m --yes --at', { more: [rarely] });
  await signalWorker('CONT');
  await eventually('w1 to return', () => hasWorker('active'));
}

/** The commands that report what the cluster stores. */
async function listCommands(machine: Machine, protocol: number): Promise<string[]> {
  const history = async (flags = ''): Promise<string[]> => {
    const [rows = []] = (await machine.cli(`updates list${flags} --json`)).json as { id: string }[][];
    const failed = rows.find((row) => JSON.stringify(row).includes('rolled-back'))?.id;
    return [`updates list${flags}`, `updates show ${rows[0]?.id}`, `updates show ${failed}`, `updates watch ${failed}`];
  };
  const commands = ['status', 'releases list', ...(await history())];
  for (const name of servicesOf(protocol)) {
    await eventually(name, async () => (await showService(machine, name)).nodes.every(({ healthy }) => healthy));
    commands.push(`services show ${name}`);
  }
  if (protocol >= since.backups) commands.push('notify list', 'certs status');
  if (protocol >= since.services)
    commands.push('nodes list', 'secrets list shop', ...(await history(' --service shop')));
  if (protocol >= since.domains) commands.push('domains', 'jobs shop');
  if (protocol >= since.snapshots) commands.push('snapshots list shop', 'snapshots status shop');
  return [...new Set(commands)];
}

async function saveBackup(machine: Machine, protocol: number): Promise<void> {
  const data = `${inside.cluster}/n1/data`;
  if (protocol >= since.backups) {
    await machine.cli('backup save', asVoter);
    const dir = machine.outside(`${data}/backups`);
    const newest = readdirSync(dir).filter((name) => name.endsWith('.db'));
    cpSync(join(dir, newest.sort().at(-1) ?? ''), machine.outside(backupFile));
    return;
  }
  // 0.1.0 had no command for it, so its operators used etcd's.
  const [{ etcd }] = JSON.parse(readFileSync(machine.outside(`${inside.cluster}/dev.json`), 'utf8')).nodes;
  const tls = [`--cacert=${data}/tls/etcd/ca.pem`, `--cert=${data}/tls/etcd/n1.pem`, `--key=${data}/tls/etcd/n1.key`];
  await machine.run(['etcdctl', `--endpoints=https://${etcd.client}`, ...tls, 'snapshot', 'save', backupFile]);
}

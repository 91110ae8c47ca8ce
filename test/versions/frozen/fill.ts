/** Makes a release store a little of everything that it knows, with its own commands. */
import { appendFileSync, cpSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { HostRounds } from '../../../src/deploy/snapshots/api.ts';
import { hashTree } from '../../../src/release/tree-hash.js';
import { readVersion } from '../../support/builds.ts';
import { waitFor } from '../../support/wait.ts';
import {
  backupFile,
  type Content,
  project,
  readPages,
  readReport,
  runInKiosk,
  servicesOf,
  showService,
  trustDomains,
  viewerFile,
  visit,
} from './content.ts';
import { asVoter, inside, type Machine } from './machine.ts';
import {
  login,
  rarely,
  redis,
  since,
  writeApi,
  writeKiosk,
  writeLedger,
  writeNotes,
  writeQueue,
  writeShop,
} from './projects.ts';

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
  if (protocol >= since.overlays) await fillOverlays(machine);
  if (protocol >= since.localCopies) await migrateLedger(machine);
  if (protocol >= since.leftovers) await removeQueue(machine);
  const ofSnapshots = protocol >= since.snapshots && (await saveAndRestore(machine, protocol));
  const ofRounds = protocol >= since.rounds && (await makeRounds(machine));
  if (protocol >= since.moves) await machine.cli('services move notes --to w1 --yes --accept-downtime');
  if (protocol >= since.redis) await scheduleReboots(machine);

  const reports: Content['reports'] = {};
  for (const command of await listCommands(machine, protocol)) reports[command] = await readReport(machine, command);
  const pages = await readPages(machine, protocol);
  await saveBackup(machine, protocol);
  await machine.cli(`dev down --dir ${inside.cluster}`);
  return { protocol, reports, pages, ...ofSnapshots, ...ofRounds };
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

async function deploy(machine: Machine, write: (dir: string) => void, version = '1.0.0', code = 0): Promise<void> {
  write(machine.outside(project));
  await machine.cli(`deploy ${project} --version ${version} --yes`, { code });
}

/** `shop` gets two releases and a blocked one. */
async function deployServices(machine: Machine, protocol: number): Promise<void> {
  await machine.cli('nodes label w1 zone=b');
  appendFileSync(machine.outside(`${inside.top}/shop.env`), `TOKEN=hunter2\nLOGIN=${login}\n`);
  await machine.cli(`secrets set shop --from ${inside.top}/shop.env --yes`);
  if (protocol >= since.redis) await deploy(machine, writeApi);
  if (protocol >= since.images) await deploy(machine, writeKiosk);
  if (protocol >= since.domains) await deploy(machine, (dir) => writeNotes(dir, protocol));
  await deploy(machine, (dir) => writeShop(dir, protocol, '1.0.0'));
  await deploy(machine, (dir) => writeShop(dir, protocol, '1.1.0', true), '1.1.0', 4);
  await deploy(machine, (dir) => writeShop(dir, protocol, '2.0.0'), '2.0.0');
  if (protocol >= since.domains) {
    await machine.cli('jobs run shop tidy');
    await trustDomains(machine);
    await add(machine, 'notes', 'note');
  }
  await add(machine, 'shop', 'first');
}

/** The overlay gets two directories. A deployment takes the receipts into `data`, and the drafts stay. */
async function fillOverlays(machine: Machine): Promise<void> {
  // The files of a start are no data, so the writes continue until a deployment would be refused for them.
  const writeData = (name: string, nextData: string[]): Promise<unknown> =>
    eventually(`data in ${name}`, async () => {
      await runInKiosk(machine, `mkdir -p ${name}; echo in ${name} > ${name}/first`);
      // The further line makes it another release.
      writeKiosk(machine.outside(project), [...nextData, '/var/lib/other']);
      return (await machine.cli(`deploy ${project} --dry-run`, { code: 3 })).stdout.includes(name);
    });
  await writeData('receipts', []);
  await deploy(machine, (dir) => writeKiosk(dir, ['receipts']), '2.0.0');
  await writeData('drafts', ['receipts']);
  const hasCondition = async (): Promise<boolean> =>
    JSON.stringify(await showService(machine, 'kiosk')).includes('service.data-in-overlay');
  await eventually('the condition of kiosk', hasCondition);
}

/** The second migration leaves a local copy. */
async function migrateLedger(machine: Machine): Promise<void> {
  for (const version of ['1.0.0', '2.0.0']) await deploy(machine, (dir) => writeLedger(dir, version), version);
}

/** The removed service leaves its definition and its Redis. */
async function removeQueue(machine: Machine): Promise<void> {
  await deploy(machine, writeQueue);
  await machine.cli('run queue -- sh -c', { more: [`${redis} SET kept rose`] });
  await machine.cli('services remove queue --yes');
}

/** Returns the service's page with the new row. */
async function add(machine: Machine, name: string, row: string): Promise<string> {
  await eventually(`the page of ${name}`, async () => (await visit(machine, name)).startsWith(name));
  return visit(machine, name, `/add/${row}`);
}

/** The restore leaves replaced data behind, and the last row tells the present data from both other states. */
async function saveAndRestore(machine: Machine, protocol: number): Promise<Pick<Content, 'saved' | 'replaced'>> {
  // Rounds begin later. After the restore they would save a second base, which is half of a fixture's size.
  const withoutRounds = protocol >= since.rounds ? ['--every', 'off'] : [];
  await machine.cli(
    `snapshots setup shop --yes --repository ${inside.repository} --restore-file ${inside.restoreFile} --at`,
    { more: [rarely, ...withoutRounds] },
  );
  const saved = await visit(machine, 'shop');
  await machine.cli('snapshots save shop --yes');
  const replaced = await add(machine, 'shop', 'replaced');
  await machine.cli('snapshots restore shop --yes');
  await add(machine, 'shop', 'last');
  return { saved, replaced };
}

/** The moment has a row that only the log of PostgreSQL brings back. Rounds save Redis seldom, so that lacks the row. */
async function makeRounds(machine: Machine): Promise<Pick<Content, 'snapshotId' | 'moment'>> {
  await machine.cli('snapshots setup shop --every 10s --yes');
  await waitForRound(machine);
  const redisLine = /^redis .*$/m;
  const [earlierRedis = ''] = redisLine.exec(await visit(machine, 'shop')) ?? [];
  const page = (await add(machine, 'shop', 'round')).replace(redisLine, earlierRedis);
  const [list] = (await readReport(machine, 'snapshots list shop')) as [{ snapshots: [{ id: string }] }];
  return { snapshotId: list.snapshots[0].id, moment: { at: await waitForRound(machine), page } };
}

/** Waits until the rounds of `shop` cover the present, and returns that time. */
async function waitForRound(machine: Machine): Promise<string> {
  const now = new Date().toISOString();
  await eventually('a round', async () => {
    const [status] = await readReport(machine, 'snapshots status shop');
    const { hosts } = (status as { snapshots: { hosts: { rounds?: HostRounds }[] } }).snapshots;
    return hosts[0]?.rounds?.spans.some(({ to }) => to >= now);
  });
  return now;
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
  if (protocol >= since.localCopies) commands.push('snapshots list ledger');
  if (protocol >= since.leftovers) commands.push('snapshots discard queue --dry-run');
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

/**
 * A service with all kinds of data moves between two installed hosts, under writes that the test counts. Each test
 * continues from the one before.
 */
import { existsSync, readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { waitUntilHealthy } from './support/cluster.ts';
import { fetchFrom, renewCertificate, startTestCa, type TestCa } from './support/domains.ts';
import type { Host } from './support/host.ts';
import { limits, programsOn, slowly, useMovingLedger } from './support/moving-ledger.ts';
import { answerOf, dataOf } from './support/services.ts';

const domain = 'ledger.example.com';
const refused = 3;
let ca: TestCa;

const ledger = useMovingLedger(domain, async (): Promise<string> => {
  const { one, two } = ledger;
  await two.ok(['sh', '-ec', 'apt-get -qq update; apt-get -qq install pebble']);
  ca = await startTestCa(two, one);
  await ca.point(domain, [one]);
  return ca.root;
});

it('moves to a bare host, and no request fails', limits, async () => {
  const { one, two, site } = ledger;
  await ledger.type(
    'claudecluster snapshots setup ledger --repository /srv/snapshots --restore-file ../l.restore --yes',
  );
  const logins = (): Promise<string> =>
    ledger.type(`claudecluster run ledger -- sh -c 'echo "$DATABASE_URL $REDIS_URL" | sha256sum' 2>/dev/null`);
  const before = await logins();
  let output = '';

  const { failures } = await ledger.whileWriting([one], async () => {
    output = await ledger.moveTo(two);
  });

  expect(failures).toEqual([]);
  expect(output).toMatch(/Requests waited \S+, and none failed/);
  expect(output).toContain(`Point ${domain} at`);
  expect(output).toContain('claudecluster snapshots setup ledger');
  for (const proxy of [one, two]) expect(await fetchFrom(proxy, site)).toBe('host2');
  await ledger.expectAllWrites(one);
  expect(before).toMatch(/^[0-9a-f]{64} /);
  expect(await logins()).toBe(before);
});

it('the worker and the schedule continue on the new host', limits, async () => {
  for (const log of ['worker.log', 'report.log']) {
    const file = dataOf(ledger.two, 'ledger', log);
    await waitFor(`host2 in ${log}`, () => existsSync(file) && readFileSync(file, 'utf8').endsWith('host2\n'), slowly);
    expect(readFileSync(file, 'utf8')).not.toContain('host2\nhost1');
  }
});

it('nothing starts on the old host, whoever asks', limits, async () => {
  const { one, two } = ledger;
  await one.reboot();
  for (const kind of ['service', 'postgres', 'redis'])
    await one.run(['systemctl', 'start', `claudecluster-${kind}@ledger`]);
  await waitUntilHealthy(one, 2);

  expect(await ledger.type('claudecluster run ledger --host host1 -- true', 'any')).toContain('cannot run');
  expect(await programsOn(one)).toBe('');
  expect(await programsOn(two)).toMatch(/claudecluster-postgres/);
  await ledger.waitForAnswer(one, two);
});

it('certificates renew before and after DNS changes', limits, async () => {
  const { one, two } = ledger;
  await renewCertificate([one, two], domain);
  await ca.point(domain, [two]);
  await renewCertificate([one, two], domain);
});

it('refuses the manifest that names the old host, with the line to change', limits, async () => {
  expect(await ledger.type('claudecluster deploy --yes --version 1.0.1', refused)).toContain('set `hosts: [host2]`');

  await ledger.writeProject();
  await ledger.type('claudecluster deploy --yes --version 1.0.1');
  expect(await programsOn(ledger.one)).toBe('');
  await ledger.type('claudecluster rollback --yes');
});

it('saves snapshots on the new host after the command that the plan has named', limits, async () => {
  await ledger.type('claudecluster snapshots setup ledger --yes');
  await ledger.type('claudecluster snapshots save ledger --yes');

  expect(await ledger.type('claudecluster snapshots list ledger')).toContain('host2');
});

it('moves back with the newer data, while visitors use both hosts and a request is slow', limits, async () => {
  const { one, two, site } = ledger;
  const slowAnswers: Promise<string>[] = [];
  const askSlowly = (): void => void slowAnswers.push(fetchFrom(two, site, '/slow', '--max-time', '200'));
  // A fast machine has stopped the source before the first interval ends.
  askSlowly();
  const timer = setInterval(askSlowly, 4_000);

  const { failures } = await ledger
    .whileWriting([one, two], () => ledger.moveTo(one))
    .finally(() => clearInterval(timer));

  expect(failures).toEqual([]);
  expect(new Set(await Promise.all(slowAnswers))).toEqual(new Set(['host2', 'host1']));
  await ledger.expectAllWrites(two);
});

it('keeps the old data until `snapshots discard`', limits, async () => {
  const { one, two } = ledger;
  const countCopies = async (host: Host): Promise<number> =>
    (await host.ok(['find', '/var/lib/private', '-name', 'ledger.db', '-printf', '.'])).length;
  await waitFor('the old data to be set aside', () => !existsSync(dataOf(two, 'ledger', 'ledger.db')), slowly);
  expect([await countCopies(one), await countCopies(two)]).toEqual([2, 1]);

  await ledger.type('claudecluster snapshots discard ledger --yes');

  expect([await countCopies(one), await countCopies(two)]).toEqual([1, 0]);
  await ledger.expectAllWrites(two);
});

it('refuses a target on which another program has the fixed port', limits, async () => {
  const { one, two } = ledger;
  await ledger.writeProject({ port: 8123 });
  await ledger.type('claudecluster deploy --yes --version 1.0.1-port');
  const server = "http.createServer((_, response) => response.end('other')).listen(8123)";
  await two.ok(['systemd-run', '--unit=other', '/usr/lib/claudecluster/node', '-e', server]);
  await waitFor('the other program', async () => (await answerOf(two, 8123)) === 'other', slowly);

  expect(await ledger.moveTo(two, refused)).toContain('another program listens on port 8123 of host2');

  await ledger.waitForAnswer(one, one);
  await two.ok(['systemctl', 'stop', 'other']);
});

it('refuses a target that lacks a locale of a database or a column, and moves once it has them', limits, async () => {
  const { one, two } = ledger;
  const addLocales = (host: Host, ...names: string[]) =>
    Promise.all(names.map((name) => host.ok(['cp', '-r', '/usr/lib/locale/C.utf8', `/usr/lib/locale/${name}.utf8`])));
  const psql = (words: string) => ledger.type(`claudecluster run ledger -- psql -At ${words}`);
  await addLocales(one, 'de_DE', 'fr_FR', 'it_IT');
  await psql(`-c "CREATE DATABASE books TEMPLATE template0 LOCALE_PROVIDER libc LOCALE 'de_DE.UTF-8'"`);
  await psql(
    `-d books -c "CREATE COLLATION french (LOCALE = 'fr_FR.UTF-8'); CREATE COLLATION unused (LOCALE = 'it_IT.UTF-8')"`,
  );
  await psql(`-d books -c "CREATE TABLE titles (title text COLLATE french); INSERT INTO titles VALUES ('Faust')"`);

  expect(await ledger.moveTo(two, refused)).toContain('uses de_DE.UTF-8 and fr_FR.UTF-8, which host2 lacks');

  await addLocales(two, 'de_DE', 'fr_FR');
  await ledger.moveTo(two);
  expect(await psql(`-d books -c "SELECT title FROM titles WHERE title > 'A'"`)).toContain('Faust');
  await ledger.moveTo(one);
});

it('the old host asks for the password of `access` too', limits, async () => {
  const { one, two, site } = ledger;
  await ledger.type('printf ann:only-a-test | claudecluster secrets set ledger LOGIN --yes');
  await ledger.writeProject({ access: { password: 'LOGIN' } });
  await ledger.type('claudecluster deploy --yes --version 1.0.2');

  await ledger.moveTo(two);
  await ledger.type('printf ann:another-test | claudecluster secrets set ledger LOGIN --yes');

  const isAdmitted = async () => (await fetchFrom(one, site, '/', '--user', 'ann:another-test')) === 'host2';
  await waitFor('the new password on the old host', isAdmitted, slowly);
  expect(await fetchFrom(one, site, '/', '--fail')).toContain('401');
});

it('starts on the old copy after the loss of the new host, only with consent', limits, async () => {
  const { one, two } = ledger;
  await ledger.writeProject({ access: 'public' });
  await ledger.type('claudecluster deploy --yes --version 1.0.3');
  await two.cutPower();
  await waitFor('its removal', () => ledger.type('claudecluster nodes remove host2 --dead --yes'), slowly);

  expect(await ledger.moveTo(one, refused)).toContain('--accept-loss');
  expect(await programsOn(one)).toBe('');
  await ledger.type('claudecluster services move ledger --to host1 --accept-loss --yes');

  await ledger.waitForAnswer(one, one);
  await ledger.expectAllWrites(one);
});

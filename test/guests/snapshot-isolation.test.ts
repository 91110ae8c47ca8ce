/** The test of a snapshot on a host that has network namespaces, which the hosts in containers lack. */
import { expect, it } from 'vitest';
import { failedUnits } from './support/observe.ts';
import { useGuest } from './support/user.ts';

const { guest, type, deploy, get } = useGuest('amd64');
const sh = (script: string): Promise<string> => guest().sh(script);

const states = ['/var/lib/claudecluster-services/shop', '/var/lib/private/claudecluster-services/shop'];
const storages = [
  ...states.map((state) => `${state}/.claudecluster-data/storage`),
  '/var/lib/claudecluster/services/shop/shared/storage',
];
const psql = (state = states[0]): string => `psql -qAt -U app -h ${state}/.claudecluster-postgres`;
const listener =
  '$| = 1; $server = IO::Socket::INET->new(LocalPort => 7700, Listen => 9); print $_->sockhost while $_ = $server->accept';

/** Each start leaves a trace in all that it reaches. It fails if it sees what was written after the snapshot. */
const start = [
  'perl shop.pl connect 127.0.0.1:7700 connect 10.0.2.15:7700',
  'echo own >> storage/starts',
  'touch cache/file',
  'psql -c "CREATE TABLE IF NOT EXISTS starts()" "$DATABASE_URL"',
  ...storages.map((dir) => `test ! -e ${dir}/later; echo path >> ${dir}/starts || true`),
  ...states.map((state) => `${psql(state)} -c "INSERT INTO starts DEFAULT VALUES" || true`),
  'if psql -c "TABLE later"; then exit 1; fi',
  // Only the copy lacks the address. It must have the row that was written before the snapshot.
  'ip address | grep -q 10.0.2.15 || psql -c "TABLE earlier" | grep saved',
  'exec perl shop.pl serve',
].join('\n');

const traces = async (): Promise<string[]> =>
  (await sh(`cat /root/connections ${storages[0]}/starts; ${psql()} -c 'SELECT count(*) FROM starts'`)).split('\n');

it('the tested copy starts, and reaches neither the listener, the files nor the database of the service', async () => {
  await type(['setup', 'root@server', '--yes']);
  await sh(`echo '${listener}' > /root/listen.pl
    systemd-run -p StandardOutput=file:/root/connections perl -l -MIO::Socket::INET /root/listen.pl`);
  await deploy('1.0.0', { run: ['sh', '-ec', start], data: ['storage'], writable: ['cache'], database: 'postgres' });
  const ofService = ['127.0.0.1', '10.0.2.15', 'own', 'path', 'path', 'path', '2'];
  expect(await traces()).toEqual(ofService);

  await sh(`${psql()} -c "CREATE TABLE earlier AS SELECT 'saved'"`);
  await type(['snapshots', 'setup', 'shop', '--repository=/var/backups/shop', '--restore-file=../restore', '--yes']);
  await type(['snapshots', 'save', 'shop']);
  await sh(`touch ${storages[0]}/later; ${psql()} -c 'CREATE TABLE later()'`);
  expect(await type(['snapshots', 'test', 'shop', '--json'])).toMatch(/"started": ?true/);
  expect(await traces()).toEqual(ofService);
  expect(await get('/')).toBe('1.0.0');
  expect(await failedUnits(guest())).toBe('');
});

/** The guides' blocks that restore snapshots, on installed hosts. Each test continues from the one before. */
import { cpSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { guideBlock } from '../support/manual.ts';
import { useHosts } from './support/cluster.ts';
import type { Fleet } from './support/fleet.ts';
import { pageOf, type, writeShop } from './support/guide-shop.ts';
import type { Host } from './support/host.ts';
import { type Laptop, startWithLaptop } from './support/laptop.ts';
import { networkPackages } from './support/network-images.ts';

const turnOn = 'claudecluster snapshots setup shop --repository /srv/shop --restore-file ~/shop.restore';

function copyRepository(from: Host, to: Host): void {
  rmSync(join(to.root, 'srv/shop'), { recursive: true, force: true });
  cpSync(join(from.root, 'srv/shop'), join(to.root, 'srv/shop'), { recursive: true });
}

const idIn = (output: string): string =>
  [...output.matchAll(/snapshot ([0-9a-f]{8})/g)].at(-1)?.[1] ?? expect.unreachable(output);

/** Starts hosts, and deploys `shop` to the first one, with snapshots and the entry "a" in a file and a row. */
function useShop(count: number) {
  const { at } = useHosts(count, { also: networkPackages, debians: Array(count).fill('13') });
  const sh = (script: string, code = 0): Promise<string> => type(at(0), script, code);
  const write = (fields: object): void => writeShop(join(at(0).root, 'root'), { database: 'postgres', ...fields });
  const add = (name: string): Promise<string> =>
    sh(
      `claudecluster run shop -- sh -ec "mkdir -p uploads/all; touch uploads/all/${name}; psql -c \\"INSERT INTO outbox VALUES ('${name}')\\""`,
    );
  /** The files, and then the rows. */
  const contents = (service = 'shop'): Promise<string> =>
    sh(`claudecluster run ${service} -- sh -ec 'echo $(ls uploads/all) / $(psql -Atc "TABLE outbox")'`);

  beforeAll(async () => {
    write({ hosts: ['host1'] });
    await sh(`claudecluster deploy\n${turnOn}\nclaudecluster run shop -- psql -c 'CREATE TABLE outbox (name text)'`);
    await add('a');
  });

  return { at, sh, write, add, contents };
}

describe('on one host', () => {
  const { sh, add, contents } = useShop(1);

  it('returns to an earlier state, and gets the data with restic alone', async () => {
    const id = idIn(await sh('claudecluster snapshots save shop'));
    await add('mistake');
    await sh(guideBlock('snapshots.md', 'Return to an earlier state').replace('4f1c09ab', id));
    expect(await contents()).toBe('a / a');
    await sh(`cd\n${guideBlock('snapshots.md', 'Get the data with restic alone')}`);
    expect(await sh('ls ~/shop-copy/state/.claudecluster-data/uploads/all')).toBe('a');
  });

  it("copies a service's data, also with a change before the start", async () => {
    await sh(`claudecluster deploy --env staging\n${guideBlock('snapshots.md', "Copy a service's data")}`);
    expect(await contents('shop-staging')).toBe('a / a');
    await sh(guideBlock('snapshots.md', 'Change the data before the start'));
    expect([await contents('shop-staging'), await contents()]).toEqual(['a /', 'a / a']);
  });
});

describe('in a cluster', () => {
  const { at, sh, write, add, contents } = useShop(2);

  it('moves with a snapshot, but not without the repository or from an outdated copy of it', async () => {
    const saved = idIn(await sh('claudecluster snapshots save shop'));
    const check = guideBlock('move.md', 'Move with a snapshot');
    await sh(check, 3);
    copyRepository(at(0), at(1));
    expect(await sh(check)).toContain(saved);
    await add('b');
    const [leave = '', arrive = ''] = guideBlock('move.md', 'Move with a snapshot', 2).split(/^(?=.* restore )/m);
    const last = idIn(await sh(leave));
    expect(await sh(arrive, 3)).toContain(`lacks snapshot ${last}`);
    copyRepository(at(0), at(1));
    await sh(arrive);
    expect(await contents()).toBe('a b / a b');
  });

  it('renames a service', async () => {
    write({ name: 'store', hosts: ['host2'] });
    await sh(guideBlock('snapshots.md', 'Rename a service'));
    expect([await contents('store'), await pageOf(at(1))]).toEqual(['a b / a b', '0']);
  });
});

describe('when the server is lost', () => {
  let fleet: Fleet;
  let laptop: Laptop;

  beforeAll(async () => {
    ({ fleet, laptop } = await startWithLaptop(2));
  });
  afterAll(() => fleet?.stop());

  it('the restore file and the repository bring the service back on a bare one', async () => {
    const [old, next] = fleet.hosts as [Host, Host];
    writeShop(laptop.home);
    await laptop.own();
    await type(laptop, `claudecluster setup root@host1 --name old\nclaudecluster deploy\n${turnOn}`);
    await type(
      laptop,
      "claudecluster run shop -- sh -c 'echo saved > uploads/note'\nclaudecluster snapshots save shop",
    );
    await old.cutPower();
    copyRepository(old, next);
    await type(laptop, guideBlock('snapshots.md', 'When the server is lost').replace('new-server', 'host2'));
    await type(laptop, guideBlock('snapshots.md', 'When the server is lost', 2));
    const note = 'var/lib/private/claudecluster-services/shop/.claudecluster-data/uploads/note';
    expect([readFileSync(join(next.root, note), 'utf8'), await pageOf(next)]).toEqual(['saved\n', '0']);
  });
});

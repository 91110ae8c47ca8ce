/** `npm run bench:hosts -- --quorum` compares the gap between writes in a deployment and in a careful manual restart. */
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { startFleet } from '../../test/hosts/support/fleet.ts';
import type { Host } from '../../test/hosts/support/host.ts';
import { etcd } from '../../test/hosts/support/quorum-etcd.ts';
import { nats } from '../../test/hosts/support/quorum-nats.ts';
import { patroni } from '../../test/hosts/support/quorum-patroni.ts';
import {
  assertCommitted,
  createRig,
  type Observed,
  type QuorumProduct,
  type Rig,
  soakS,
  type View,
} from '../../test/hosts/support/quorum-rig.ts';
import { deploy, unitOf } from '../../test/hosts/support/services.ts';
import { median } from '../harness.ts';
import { type Comparison, measuredOn, packageInto } from './comparison.ts';
import { formCluster, installPackage } from './hosts.ts';

const products: QuorumProduct[] = [etcd, nats, patroni];
const pauseMs = 20;

const help = `Usage: npm run bench:hosts -- --quorum [--only PRODUCT]… [--rounds N]

  --only PRODUCT   one of: ${products.map(({ example }) => example).join(', ')}
  --rounds N       how often each procedure runs (default 5)

It takes about five minutes for each product.
Exit codes: 0 measured · 1 measurement failed, or a write was lost · 2 usage
`;

type Rounds = Record<'deployment' | 'manual', Observed[]>;

export const quorum: Comparison = {
  help,
  parse(args) {
    const options = {
      only: { type: 'string', multiple: true },
      rounds: { type: 'string', default: '5' },
    } as const;
    const { only, rounds } = parseArgs({ args, options }).values;
    if (!/^[1-9]\d*$/.test(rounds)) throw new Error(`--rounds ${rounds} is not a positive number`);
    const unknown = only?.find((name) => !products.some(({ example }) => example === name));
    if (unknown !== undefined) throw new Error(`--only ${unknown}: no such product`);
    return async (packages, defer) => {
      await packageInto(packages, { debOnly: true });
      const rows = [
        '| service | longest gap in a deployment | in a manual restart | ratio | changes of its leader in a deployment |',
        '|---|---|---|---|---|',
      ];
      for (const product of products.filter(({ example }) => only?.includes(example) ?? true)) {
        const fleet = await startFleet(3, { packages, also: product.also });
        let stopped: Promise<void> | undefined;
        const stop = (): Promise<void> => (stopped ??= fleet.stop());
        defer(stop);
        await Promise.all(fleet.hosts.map(installPackage));
        await formCluster(fleet.hosts);
        rows.push(asRow(product, await measure(createRig(product, fleet, pauseMs), Number(rounds))));
        await stop();
      }
      console.log(`${rows.join('\n')}\n\nMedians of ${rounds} rounds, with their range. ${measuredOn()}`);
    };
  },
};

async function measure(rig: Rig, count: number): Promise<Rounds> {
  const host = rig.hosts[0] as Host;
  const procedures = {
    deployment: async () => assertCommitted(await deploy(host, rig.release(host))),
    manual: (view: View) => restartManually(rig, view),
  };
  const rounds: Rounds = { deployment: [], manual: [] };
  assertCommitted(await rig.deployFirst());
  for (let round = 0; round < count; round += 1) {
    const order = ['deployment', 'manual'] as const;
    for (const name of round % 2 === 0 ? order : order.toReversed()) {
      const observed = await rig.underWrites(procedures[name]);
      const { lost, longestGapMs, written, leaders } = observed;
      console.error(
        `${rig.product.example}, ${name}: ${longestGapMs} ms, ${written} writes, leaders ${leaders.join(' ')}`,
      );
      if (lost.length > 0) throw new Error(`${lost.length} acknowledged writes were lost`);
      rounds[name].push(observed);
    }
  }
  return rounds;
}

/** Followers one at a time, each until it has caught up and for the soak; then a hand-over, and the former leader. */
async function restartManually({ name, product }: Rig, { roles }: View): Promise<void> {
  const restart = async (host: Host): Promise<void> => {
    await host.ok(['systemctl', 'restart', unitOf(name)]);
    await roles();
    await sleep(soakS * 1000);
  };
  const { leader, followers } = await roles();
  for (const follower of followers) await restart(follower);
  if (product.stepDown !== undefined) {
    await product.stepDown(leader, followers[0] as Host);
    await roles(followers);
  }
  await restart(leader);
}

function asRow({ example }: QuorumProduct, { deployment, manual }: Rounds): string {
  const [ours, theirs] = [deployment, manual].map((all) => all.map((one) => one.longestGapMs)) as [number[], number[]];
  const cell = (gaps: number[]): string => `${median(gaps)} ms (${Math.min(...gaps)} to ${Math.max(...gaps)})`;
  const ratio = median(ours) / median(theirs);
  const changes = deployment.map(({ leaders }) => leaders.length - 1).join(', ');
  return `| ${example} | ${cell(ours)} | ${cell(theirs)} | ${ratio.toFixed(2)} | ${changes} |`;
}

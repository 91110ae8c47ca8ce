/** `claudecluster recover`, step by step: each says what it does, and whatever dies in between, the same command goes on. */
import { existsSync, readFileSync, rmSync } from 'node:fs';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError } from '../../errors.ts';
import type { Context } from '../../front/context.ts';
import { createAudit } from '../../host/audit/audit.ts';
import { whileOwner } from '../../host/managers/systemd/as-owner.ts';
import { daemonUnit } from '../../host/managers/systemd/places.ts';
import { systemctl } from '../../host/managers/systemd/systemctl.ts';
import { asideDir, endRecovery, noteRecovery, type Recovery } from '../../host/recover/progress.ts';
import { stopDaemon } from './put-aside.ts';
import { isNewHost, type MakeDeps, makeFresh, recoveryKeyFile, type Source, switchOver } from './recover-make.ts';
import { untilPart } from './until-part.ts';

/** Allows time for the first start of the new store on a slow host. */
const startMs = 120_000;
/** Lifetime of the join token. An operator has to run a command on each other voter. */
const tokenMs = 4 * 3_600_000;

export interface Recovered {
  clusterId: string;
  nodeId: string;
  /** host:port. */
  address: string;
  /** The directory with the previous data. */
  aside: string;
  /** The data was restored on a host outside the cluster, so workers and client configurations do not trust its CA. */
  newHost: boolean;
  /** Voters that must rejoin. */
  others: string[];
  token: string;
  recoveryKey: string;
}

export type RecoverDeps = Omit<MakeDeps, 'id' | 'foundingId' | 'say'>;

/** Throws ClusterError. @param begun the contents of `recovery.json` */
export async function recover(ctx: Context, deps: RecoverDeps, begun: Recovery, source: Source): Promise<Recovered> {
  const { config, owner } = deps;
  const { data, audit: dir, auditLock: lock } = nodePaths(config.own);
  const say = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const make = { ...deps, id: begun.id, foundingId: ctx.clock.randomId(4), say };
  const note = (phase: Recovery['phase']): Promise<void> =>
    whileOwner(owner, async () => noteRecovery(data, { ...begun, phase }));
  const warn = (fields: object, message: string): void => void say(`${message}: ${JSON.stringify(fields)}`);
  const audit = createAudit({ ...config.audit, dir, lock, clock: ctx.clock, logger: { warn } });
  const event = { who: ctx.user, fingerprint: '', peer: 'this host', method: 'recover', what: `from ${begun.from}` };
  const write = (outcome: string, why?: string): Promise<void> =>
    whileOwner(owner, () => audit.write({ ...event, outcome, ...(why === undefined ? {} : { why }) }));
  await write('begun');
  try {
    if (begun.phase === 'making') await note('making');
    if (begun.phase !== 'starting') {
      await say(`stopping ${daemonUnit}`);
      await stopDaemon(ctx.clock);
    }
    if (begun.phase === 'making') {
      const { tool, version } = await deps.tool();
      await say(`creating a new store from ${begun.from} with ${tool} ${version}`);
      await makeFresh(make, source);
      await note('switching');
    }
    const aside = await switchOver(make);
    await say(`moved the previous store and etcd's certificates and keys to ${aside}`);
    if (begun.phase !== 'starting') await note('starting');
    await write('done');
  } catch (thrown) {
    const { code, message } = asClusterError(thrown);
    await write(code, message).catch(() => undefined);
    throw thrown;
  }
  const aside = asideDir(data, begun.id);
  return { ...(await start(ctx, deps)), aside, newHost: await isNewHost(make, aside) };
}

/** Removes the recovery's temporary files. Call this after the result has been printed. */
export async function endRecover({ config, places, owner }: RecoverDeps): Promise<void> {
  rmSync(recoveryKeyFile(places), { force: true });
  await whileOwner(owner, async () => endRecovery(nodePaths(config.own).data));
}

async function start(ctx: Context, { config, places }: RecoverDeps): Promise<Omit<Recovered, 'aside' | 'newHost'>> {
  const { nodeId } = config;
  const keyFile = recoveryKeyFile(places);
  await ctx.stderr.write(`starting ${daemonUnit}\n`);
  await systemctl(['enable', '--quiet', daemonUnit]);
  await systemctl(['start', '--no-block', daemonUnit]);
  await untilPart(ctx, { config: places.operatorConfig, nodeId, withinMs: startMs });
  const session = await ctx.connect(places.operatorConfig);
  try {
    const { nodes, cluster } = await session.control.status();
    const others = nodes.filter((one) => one.role === 'voter' && one.nodeId !== nodeId).map((one) => one.nodeId);
    const wish = { do: 'create-token', role: 'voter', uses: Math.max(2, others.length), ttlMs: tokenMs } as const;
    const { token = '' } = await session.control.changeMembers(wish, ctx.user);
    const recoveryKey = existsSync(keyFile) ? readFileSync(keyFile, 'utf8').trim() : '';
    return { clusterId: cluster.id, nodeId, address: config.advertise, others, token, recoveryKey };
  } finally {
    await session.close();
  }
}

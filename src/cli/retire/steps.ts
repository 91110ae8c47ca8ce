/** Runs the steps of a retirement, with the same commands that an operator would run. */
import { readFileSync } from 'node:fs';
import { z } from 'zod';
import { printRemark, withSession } from '../../client/context.ts';
import { type SavedCluster, saveCluster } from '../../client/saved-clusters.ts';
import type { MoveView } from '../../deploy/snapshots/move/api.ts';
import { isRunningPhase } from '../../deploy/snapshots/move/state.ts';
import { postgres, redis } from '../../services/databases.ts';
import { readMove, runMove } from '../move/flow.ts';
import { installWithApt } from '../setup/apt.ts';
import { runWithToken, underLock } from '../setup/host-commands.ts';
import { routesOf } from '../setup/plan-setup.ts';
import { type RetirementMark, retirementFile } from '../setup/retirement-mark.ts';
import { askHost, outputOf, type RootShell } from '../setup/root-shell.ts';
import { statusSchema } from '../setup/survey.ts';
import type { GatherDeps } from './gather.ts';
import { nodeConfigFile } from './host-files.ts';
import type { Step } from './plan-retirement.ts';
import { hasVote, type Server, type Situation } from './situation.ts';

export interface Run extends GatherDeps, Pick<Situation, 'old' | 'target'> {
  saved: SavedCluster;
  options: GatherDeps['options'] & { acceptDowntime?: boolean };
}

/** $0 is the file, and $1 its text. */
const markScript = 'printf "%s\\n" "$1" > "$0.new" && sync "$0.new" && mv "$0.new" "$0" && sync "$(dirname "$0")"';

/**
 * `leave` refuses while a service runs. These services run on other hosts too, and no visitor comes here any more. The
 * daemon stops first, because it would start them again. A node that stays gets them back.
 */
const leaveScript = `trap '' HUP PIPE
systemctl stop claudecluster.service
systemctl stop 'claudecluster-service@*.service' 'claudecluster-process-*.service'
claudecluster leave --yes --json && exit
code=$?
[ ! -e ${nodeConfigFile} ] || systemctl restart --no-block claudecluster-services.service claudecluster.service
exit $code`;

const plainShell = ({ hosts }: Run, { facts }: Server): RootShell => hosts.shell(facts.destination);
const shellOn = (run: Run, server: Server): RootShell => underLock(plainShell(run, server), run.signal);

/** Returns the end of a move, and nothing for other steps. Throws ClusterError. */
export async function runStep(run: Run, step: Step): Promise<MoveView | undefined> {
  const { ctx, old, target, signal } = run;
  const say = ({ nodeId }: Server, text: string): Promise<void> => printRemark(ctx, `${nodeId}: ${text}`);
  switch (step.do) {
    case 'packages': {
      const { packages } = step;
      await say(target, `installing ${packages.join(', ')}`);
      const engines = { forDatabase: packages.includes(postgres.package), forRedis: packages.includes(redis.package) };
      for (const text of await installWithApt(shellOn(run, target), { packages, ...engines })) await say(target, text);
      return;
    }
    case 'mark':
      await writeMark(run);
      return;
    case 'move':
    case 'follow':
      return move(run, step);
    case 'promote': {
      await say(target, 'becoming a voter');
      const shells = { voter: plainShell(run, old), host: plainShell(run, target) };
      const onWait = (text: string): Promise<void> => printRemark(ctx, text);
      const admission = { ...shells, nodeId: target.nodeId, role: 'voter', clock: ctx.clock, signal, onWait } as const;
      await runWithToken(admission, ['node', 'promote']);
      return;
    }
    case 'demote':
      // From the demotion on, only the other voters answer this client.
      await saveRoutes(run);
      await say(old, 'becoming a worker');
      await askHost(shellOn(run, old), ['node', 'demote'], z.unknown());
      return;
    case 'save':
      await saveRoutes(run);
      return;
    case 'backup':
      await say(target, "saving a backup of the cluster's store");
      await askHost(shellOn(run, target), ['backup', 'save'], z.unknown());
      return;
    case 'remove':
      await say(old, 'leaving the cluster');
      outputOf(await shellOn(run, old)(['sh', '-c', leaveScript]), 'claudecluster leave');
      return;
  }
}

/** @param cachedUntil see `RetirementMark`. Default: as before */
export async function writeMark(run: Run, cachedUntil = run.old.facts.retirement?.cachedUntil): Promise<void> {
  const { old, target, saved } = run;
  const wasVoter = hasVote(old) || old.facts.retirement?.wasVoter === true;
  const mark: RetirementMark = { clusterId: saved.clusterId, to: target.nodeId, wasVoter, cachedUntil };
  const argv = ['sh', '-c', markScript, retirementFile, JSON.stringify(mark)];
  outputOf(await shellOn(run, old)(argv), `writing ${retirementFile}`);
}

function move({ ctx, options, old, target, signal }: Run, step: Step & { service: string }): Promise<MoveView> {
  const { service } = step;
  const choice = { to: target.nodeId, ...(options.acceptDowntime && { acceptDowntime: true as const }) };
  return withSession(ctx, options, async (session) => {
    const scope = { ctx, session, options, service };
    const latest = await readMove(scope);
    const isOurs = latest?.from === old.nodeId && latest.to === target.nodeId;
    // Tied services share a move, so the step of another one may have followed it to its end.
    if (isOurs && step.do === 'follow' && !isRunningPhase(latest.phase)) return latest;
    const running = isOurs && isRunningPhase(latest.phase) ? latest : undefined;
    const names = step.do === 'move' ? step.services.map(({ name }) => name) : (latest?.services ?? [service]);
    await printRemark(ctx, `moving ${names.join(', ')} to ${target.nodeId}`);
    return runMove(scope, choice, signal, running);
  });
}

/** Root on the target asks, because this client's file may name only a former voter. */
async function saveRoutes(run: Run): Promise<void> {
  const { name, file, hosts } = run.saved;
  const { nodes } = await askHost(shellOn(run, run.target), ['status'], statusSchema);
  saveCluster(run.ctx.env, { name, operatorFile: readFileSync(file, 'utf8'), ...routesOf(nodes, [], hosts) });
}

/**
 * Answers the requests for pages. It checks that a release whose `/` fails gets no visitor, and that a deployment
 * reports a migration that breaks both releases.
 */

import type { PageResponse } from '../../src/agent/services/pages/page-request.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { describeFailingPages } from '../../src/deploy/model/pages.ts';
import type { Upstream } from '../../src/services/service-host.ts';
import { isInReach } from './check-overlap.ts';
import type { App, Host, Instance, SmokeChecker, World } from './types.ts';

/** Some of the releases that fail all requests. The others are left to the verdict on errors. */
const failsPage = ({ host }: Instance, { release: { failing, onlyOn, spec } }: App): boolean =>
  failing?.how === 'at once' && failing.share === 1 && (onlyOn ?? host.id) === host.id && spec.soakMs !== 4_000;

/** A quarter of the good releases have a migration that breaks `/` for every release, until their deployment ends. */
function isHarmful(world: World, hash: string): boolean {
  const { flaw, failing } = world.release(hash);
  return !flaw && !failing && (world.features.brokenMigration || hash < '4');
}

export class SimSmokeChecker implements SmokeChecker {
  /** The deployment in which the committed release last answered on each host. */
  private readonly answeredIn = new Map<Instance, string | undefined>();
  private readonly failed = new Set<string>();
  /** By deployment: each request that its release failed because of its migration, on a host that answered before it. */
  private readonly broken = new Map<string, { host: Host; bootId: string; isBeside: boolean }[]>();
  private readonly world: World;

  constructor(world: World) {
    this.world = world;
  }

  answer(instance: Instance, unit: Upstream): PageResponse {
    const { world, web, service, name, checker, host } = instance;
    const app = web.apps.get(unit);
    const { id } = world.checker.running.get(service) ?? {};
    const { action, options } = world.checker.requestOf(id ?? '') ?? {};
    const isFailing = app !== undefined && failsPage(instance, app);
    const isDue = (action === 'deploy' || action === 'secrets') && !options?.ignoreErrors;
    const isNew = app?.release.hash !== checker.committed;
    if (id !== undefined && !isDue && isNew && !isFailing)
      world.violateIfCalm(service, 'smoke', `${name} requests a page in ${id}, which is exempt`);
    if (app === undefined) return { status: null, end: 'cut' };
    const migration = world.jobs.runs.find(({ updateId, kind }) => updateId === id && kind === 'releaseCommand');
    if (migration?.result === 'succeeded' && isHarmful(world, migration.release)) {
      this.failed.add(migration.release);
      if (isNew && this.answeredIn.get(instance) === id)
        this.broken.set(migration.updateId, [
          ...(this.broken.get(migration.updateId) ?? []),
          { host, bootId: host.bootId, isBeside: checker.trial === null },
        ]);
      world.reach('page broken', instance);
      return { status: 500, end: 'whole' };
    }
    if (isFailing) this.failed.add(app.release.hash);
    if (isFailing || instance.illness(unit) !== '') {
      world.count('page failed');
      if (isFailing) world.checker.suspects.add(app.release.hash);
      else if (!instance.surroundings.refusesQueries() || world.outages.has(service))
        world.checker.mistaken.set(app.release.hash, 'its requests failed for another reason');
      if (!isNew) this.answeredIn.delete(instance);
      return { status: 500, end: 'whole' };
    }
    if (!isNew) this.answeredIn.set(instance, id);
    return { status: 200, end: 'whole' };
  }

  /** No fault excuses a missing report. */
  ends(record: UpdateRecord): void {
    const { world } = this;
    const { id, service, outcome, operatorMust, deployment } = record;
    const migration = world.jobs.runs.find(({ updateId, kind }) => updateId === id && kind === 'releaseCommand');
    if (migration?.result !== 'succeeded' || !isHarmful(world, migration.release)) return;
    const hasAnswered = world.instancesOf(service).some((one) => this.answeredIn.get(one) === id);
    if (!hasAnswered && !(world.features.brokenMigration && deployment?.pages && !deployment.isFirst)) return;
    world.count(`broken by migration${world.impact.describe(record)}`);
    const violate = (text: string, exemption: string | false = false): void =>
      world.violate(
        'smoke',
        `${id} ends ${outcome}, and ${text}`,
        world.impact.aborted.has(id) ? 'an abort or a revert' : exemption,
      );
    if (this.broken.has(id) && (outcome === 'committed' || deployment?.blocked))
      violate('commits or blocks a release whose migration broke both releases');
    if (operatorMust?.includes('failing since the migration')) return;
    if (describeFailingPages(record) === null) return void violate('does not report the page that its migration broke');
    const requests = this.broken.get(id) ?? [];
    if (requests.length === 0) return;
    const failedHosts = record.tasks.filter(({ failure }) => failure !== null).map(({ nodeId }) => world.host(nodeId));
    if (failedHosts.length > 0 && !requests.some(({ host }) => failedHosts.includes(host)))
      return void world.exempt('smoke', 'only a warning if another host ends the deployment during the smoke test');
    // After a collision, the old release may have answered the requests beside it.
    const [first, second] = requests.filter(({ isBeside }) => !isBeside || deployment?.collision === undefined);
    if (first === undefined)
      return void world.exempt('smoke', 'only a warning if the page failed only while the old process held a port');
    if (second === undefined && first.bootId !== first.host.bootId)
      return void world.exempt('smoke', 'only a warning after a reboot at the first failed request');
    const isDown = world.instancesOf(service).every((one) => one.illness() !== '' || !isInReach(one));
    violate(
      'does not blame the migration that broke both releases',
      isDown && 'only a warning before the host has recovered',
    );
  }

  brokeBoth(id: string): boolean {
    return this.broken.has(id);
  }

  mayFail(hash: string): boolean {
    return this.failed.has(hash);
  }

  serves(instance: Instance, app: App): void {
    const { world, service, name, checker } = instance;
    const { id, target } = world.checker.running.get(service) ?? {};
    const isNew = app.release.hash === target?.buildHash && app.release.hash !== checker.committed;
    // In place, visitors do not wait for a daemon that is away.
    if (isNew && this.answeredIn.get(instance) === id && failsPage(instance, app))
      world.violate(
        'smoke',
        `${name} sends a visitor to ${app.release.spec.version}, whose / has begun to fail`,
        world.impact.whyAffected(instance),
      );
  }
}

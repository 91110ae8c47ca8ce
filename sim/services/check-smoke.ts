/** Answers the requests of smoke tests, and checks that a release whose `/` fails gets no visitor. */
import type { PageResponse } from '../../src/agent/services/page-request.ts';
import type { Upstream } from '../../src/services/service-host.ts';
import type { App, Instance, SmokeChecker } from './types.ts';

/** Some of the releases that fail all requests. The others are left to the verdict on errors. */
const failsPage = ({ host }: Instance, { release: { failing, onlyOn, spec } }: App): boolean =>
  failing?.how === 'at once' && failing.share === 1 && (onlyOn ?? host.id) === host.id && spec.soakMs !== 4_000;

export class SimSmokeChecker implements SmokeChecker {
  /** The deployment in which the committed release last answered on each host. */
  private readonly answeredIn = new Map<Instance, string | undefined>();
  private readonly failed = new Set<string>();

  answer(instance: Instance, unit: Upstream): PageResponse {
    const { world, web, service, name, checker } = instance;
    const app = web.apps.get(unit);
    const { id } = world.checker.running.get(service) ?? {};
    const { action, options } = world.checker.requestOf(id ?? '') ?? {};
    const isFailing = app !== undefined && failsPage(instance, app);
    const isDue = (action === 'deploy' || action === 'secrets') && !options?.ignoreErrors;
    const isNew = app?.release.hash !== checker.committed;
    if (world.hasNoFaults && id !== undefined && !isDue && isNew && !isFailing)
      world.violate('smoke', `${name} requests a page in ${id}, which is exempt`);
    if (app === undefined) return { status: null, end: 'cut' };
    if (isFailing) this.failed.add(app.release.hash);
    if (isFailing || instance.illness(unit) !== '') {
      world.count('page failed');
      world.checker.suspects.add(app.release.hash);
      if (!isNew) this.answeredIn.delete(instance);
      return { status: 500, end: 'whole' };
    }
    if (!isNew) this.answeredIn.set(instance, id);
    return { status: 200, end: 'whole' };
  }

  mayFail(hash: string): boolean {
    return this.failed.has(hash);
  }

  serves(instance: Instance, app: App): void {
    const { world, service, name, checker } = instance;
    const { id, target } = world.checker.running.get(service) ?? {};
    const isNew = app.release.hash === target?.buildHash && app.release.hash !== checker.committed;
    // In place, visitors do not wait for a daemon that is away.
    if (isNew && world.hasNoFaults && this.answeredIn.get(instance) === id && failsPage(instance, app))
      world.violate('smoke', `${name} sends a visitor to ${app.release.spec.version}, whose / has begun to fail`);
  }
}

/** Requests pages from the process that serves, around a migration. The leader polls, and records the results. */
import { within } from '../../../base/within.ts';
import { isStopped, specOf } from '../../../guard/service/files.ts';
import { openTrial, readInstalled } from '../../../guard/trial/trial-view.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { PageResult } from '../../../ports/smoke.ts';
import { loopbackAddressOf } from '../../../release/parts.ts';
import type { InstanceCommands } from '../../../services/messages.ts';
import { isFailure } from '../../../services/page-results.ts';
import type { Handlers } from '../commands/commands.ts';
import { askerOf } from './ask-process.ts';
import type { SmokeDeps } from './smoke.ts';
import { type Ask, pageTargetOf, pageTimeoutMs, testPage } from './smoke-page.ts';

type Command = InstanceCommands['pages'];

/** A call waits this long, so that quick pages need no second one, ms. */
const callWaitMs = 500;
const pauseMs = 1_000;
/** A redirect to HTTPS comes before the application's work, so a slow page has none, ms. */
const redirectMs = 3_000;
/** What a visitor gets from a process that has crashed. */
const closed: PageResult = { status: null, end: 'cut' };

export const noPages: Command['result'] = { release: '', results: [], done: true };

export function createPagesCommand(deps: SmokeDeps): Handlers['pages'] {
  const { host, clock } = deps;
  const latest = new Map<string, { id: string; found: Command['result']; work: Promise<void> }>();
  return async (name, request) => {
    let check = latest.get(name);
    if (check?.id !== request.id) {
      const process = host.process(name);
      const spec = process?.port && process.idle !== 'web' ? specOf(host.baseOf(name), process.release) : null;
      if (!process || !spec || !pageTargetOf(spec) || isStopped(host.baseOf(name))) return noPages;
      // The release that has failed may take a while to stop. The leader asks again, for the previous one's pages.
      if (isRolledBack(host.baseOf(name), process)) return { ...noPages, done: false };
      const found = { release: process.release, results: [], done: false };
      check = { id: request.id, found, work: requestAll(deps, name, spec, request, found) };
      latest.set(name, check);
    }
    await within(clock, callWaitMs, check.work);
    return { ...check.found, results: [...check.found.results] };
  };
}

const isRolledBack = (base: string, { trialId, release }: { trialId?: string; release: string }): boolean =>
  !!trialId && openTrial(base) === null && readInstalled(base) !== release;

/** Never rejects. */
async function requestAll(
  deps: SmokeDeps,
  name: string,
  spec: ServiceSpec,
  { pages, calls, withinMs }: Command['request'],
  found: Command['result'],
): Promise<void> {
  const { clock, host } = deps;
  const untilMs = clock.nowMs() + withinMs;
  try {
    for (const [at, { page, patient }] of pages.entries()) {
      if (clock.nowMs() >= untilMs) break;
      let last = closed;
      const ask: Ask = async (timeoutMs) => {
        const { status, end } = (await askerOf(deps, name, host.process(name), page, spec)(timeoutMs)) ?? closed;
        last = { status, end };
        // The leader may not wait for the further attempts.
        found.results[at] = last;
        return last;
      };
      // One failed page shows that the process is not just warming up.
      if (patient && !found.results.some(isFailure)) {
        const startedAtMs = host.process(name)?.startedAtMs ?? 0;
        // Without an old process to compare with, a silent stream passes.
        const askOld = async () => ({ status: 200, end: 'stalled' }) as const;
        await testPage({ clock, spec, listed: false, ask, askOld, startedAtMs });
      } else if (isFailure(await ask(pageTimeoutMs)) && last.end !== 'stalled') {
        await clock.sleep(pauseMs);
        await ask(pageTimeoutMs);
      }
    }
    const redirected = calls && (await findRedirectedCall(deps, name, spec, calls));
    if (redirected) found.redirected = redirected;
  } catch {
    // The files of the service are unreadable, which says nothing about its pages.
  }
  found.done = true;
}

/** Returns the first of these pages, or else the health path, that sends a caller in plain HTTP to HTTPS. */
async function findRedirectedCall(
  deps: SmokeDeps,
  name: string,
  spec: ServiceSpec,
  pages: string[],
): Promise<string | undefined> {
  const { health, port } = spec;
  const ofHealth = health.kind === 'http' && (health.port ?? port) === port ? [health.path] : [];
  for (const page of new Set([...pages, ...ofHealth])) {
    const targetFor = async (proto: 'http' | 'https'): Promise<string | undefined> =>
      (await askerOf(deps, name, deps.host.process(name), page, spec, proto)(redirectMs))?.httpsHost;
    const target = await targetFor('http');
    if (target === undefined) continue;
    // A page may send everybody to another site, such as a login.
    if (target === loopbackAddressOf(name) || target !== (await targetFor('https'))) return page;
  }
  return undefined;
}

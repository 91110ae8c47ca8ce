/**
 * Runs the smoke test of a deployment on this host (design/traffic.md). A new process of `web` passes no health check
 * until it has passed that test, so it gets no traffic, no share and no commit. The test is in a file, and the next
 * daemon continues it.
 */
import { join } from 'node:path';
import { z } from 'zod';
import { quietly, removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { readFields } from '../../../base/strict-fields.ts';
import { within } from '../../../base/within.ts';
import { specOf } from '../../../guard/service/files.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import type { PageResult, SmokeScope } from '../../../ports/smoke.ts';
import { pageResult, type SmokeReport, smokeReport } from '../../../services/messages/reports.ts';
import { describeResponse, isAnswered, isBroken, isFailure } from '../../../services/page-results.ts';
import type { CheckNote, ServiceProcess } from '../../../services/service-host.ts';
import { hasPort } from '../../../services/spec.ts';
import { openTrialOf } from '../commands/hold.ts';
import { type AskDeps, askerOf, askForPrivateFiles } from './ask-process.ts';
import { readPrivateFiles } from './served-secrets.ts';
import { type Ask, pageTargetOf, pageTimeoutMs, testPage } from './smoke-page.ts';

export interface SmokeDeps extends AskDeps {
  /** The daemon's own directory. */
  own: string;
  bootId: string;
  /** Whether the new release of this service has overloaded a database that it shares with the old one. Default: no. */
  isOverloading?(name: string): Promise<boolean> | undefined;
}

export interface SmokeOrder {
  updateId: string;
  release: string;
  /** Default: the committed ones. */
  secrets?: string;
  scope: SmokeScope | undefined;
  /** The pages that worked before the deployment's migration. The old process cannot excuse a failure of these. */
  worked?: (PageResult & { page: string })[] | undefined;
  /** Ask for the private files of the release, whatever `scope` is. */
  checkPrivate?: true | undefined;
  inPlace: boolean;
}

/** What a health check says instead of its success. */
type Objection = Pick<CheckNote, 'seen' | 'excerpt' | 'webHealthy'>;

/** No method throws or rejects. */
export interface SmokeTests {
  /** In place, it asks the old process. The returned function begins the test; a repeated order changes nothing. */
  prepare(name: string, order: SmokeOrder): Promise<() => void>;
  /** Takes each health check of a running `web`. The first one that passes starts the requests. */
  afterCheck(name: string, process: ServiceProcess, spec: ServiceSpec, passed: boolean): Promise<Objection | null>;
  report(name: string): SmokeReport | undefined;
  /** For the guard, which keeps visitors from a process that starts in place. */
  note(name: string): Pick<CheckNote, 'smoke'>;
  forget(name: string): void;
}

const stored = z.object({
  report: smokeReport,
  release: z.string(),
  secrets: z.string().optional(),
  /** The daemon of 0.9.0 needs it to continue the test. */
  domain: z.string(),
  inPlace: z.boolean(),
  /** Those that have not passed yet. In place, `before` is what the old process answered. */
  pages: z.array(
    z.object({ page: z.string(), listed: z.boolean(), before: pageResult.nullable(), worked: pageResult.optional() }),
  ),
  /** The process has not been asked for the release's private files yet, or has served one. */
  mayLeak: z.literal(true).optional(),
  /** In place: until when the previous release is expected back, to show whether it fails the page too. */
  recheckUntilMs: z.number().optional(),
});

type Test = z.infer<typeof stored> & {
  running?: Promise<void> | undefined;
  excerpt?: string[] | undefined;
  /** When an unhealthy process gets its next request. */
  sampleAtMs?: number;
  /** An unhealthy process was asked for the private files, or is being asked. */
  isSearched?: boolean;
};

interface TestDeps extends SmokeDeps {
  save(name: string, test: Test): void;
}

/** A check waits this long for the pages, so that quick ones cost no further check, ms. */
const checkWaitMs = 300;
const recheckWithinMs = 300_000;

export function createSmokeTests(deps: SmokeDeps): SmokeTests {
  const { clock, host, bootId } = deps;
  const tests = new Map<string, Test | undefined>();
  const fileOf = (name: string): string => join(nodePaths(deps.own).data, `smoke-${name}.json`);
  const testOf = (name: string): Test | undefined => {
    if (tests.has(name)) return tests.get(name);
    const test = stored.safeParse(readFields(fileOf(name))).data;
    // The stored time may be from another boot.
    if (test?.recheckUntilMs) test.recheckUntilMs = clock.nowMs() + recheckWithinMs;
    tests.set(name, test);
    return test;
  };
  /** The schema drops the excerpts, which may contain secrets. */
  const save = (name: string, test: Test): void => {
    if (testOf(name) === test) quietly(() => writeJsonAtomic(fileOf(name), stored.parse(test)));
  };
  const start = (name: string, test: Test, work: () => Promise<void>): Promise<void> => {
    test.running ??= work().finally(() => {
      test.running = undefined;
      save(name, test);
    });
    return test.running;
  };
  const forget = (name: string): void => {
    tests.delete(name);
    quietly(() => removeDurable(fileOf(name)));
  };
  const isRechecking = ({ recheckUntilMs = 0 }: Test): boolean => clock.nowMs() < recheckUntilMs;
  const note: SmokeTests['note'] = (name) => {
    const { inPlace, report, mayLeak } = testOf(name) ?? {};
    if (!inPlace || !report) return {};
    return { smoke: { updateId: report.updateId, state: report.state, ...(mayLeak && { mayLeak }) } };
  };

  return {
    note,
    async prepare(name, order) {
      const { updateId, release, scope, checkPrivate, inPlace } = order;
      const isOrdered = (scope ?? checkPrivate) !== undefined;
      const isNew = (): boolean => testOf(name)?.report.updateId !== updateId;
      // The deployment has given up its start beside, where the old release may have answered.
      if (isOrdered && inPlace && !isNew() && !testOf(name)?.inPlace) forget(name);
      const test = isOrdered && isNew() ? await newTest(deps, name, order) : null;
      return () => {
        if (test === null || !isNew()) return;
        tests.set(name, test);
        save(name, test);
        if (!inPlace || openTrialOf(host.baseOf(name)) !== null) return;
        // The guard may route to the new process before its first check.
        const unchecked = { incarnation: '', healthy: false, seen: '', portTaken: false };
        const atMs = clock.nowMs();
        host.note(name, { ...unchecked, release, bootId, atMs, watchingSinceMs: atMs, ...note(name) });
      };
    },
    async afterCheck(name, process, spec, passed) {
      const test = testOf(name);
      if (test === undefined || (test.pages.length === 0 && !test.mayLeak)) return null;
      const { report, release, secrets } = test;
      const startedBy = 'updateId' in process ? process.updateId : openTrialOf(host.baseOf(name));
      if (process.release !== release || (secrets !== undefined && secrets !== (process.secrets ?? ''))) {
        if (passed && startedBy === null && isRechecking(test))
          void start(name, test, () => recheck(deps, name, test, process, spec));
        return null;
      }
      if (startedBy !== report.updateId) return null;
      if (!passed && report.state === 'due') void sampleUnhealthy({ ...deps, save }, name, test, process, spec);
      if (!passed && test.mayLeak && !spec.domain) void searchUnhealthy({ ...deps, save }, name, test, process, spec);
      if (passed && report.state !== 'failed' && test.running === undefined) {
        const requests = start(name, test, () => run({ ...deps, save }, name, test, process, spec));
        await within(clock, checkWaitMs, requests);
      }
      if (report.served !== undefined) return { seen: `GET ${report.served.page} got a private file` };
      if (report.failure !== undefined) {
        const { page, got } = report.failure;
        return { seen: `GET ${page} got ${got}`, ...(test.excerpt && { excerpt: test.excerpt }) };
      }
      const [next] = test.pages;
      if (!passed && test.running === undefined) return null;
      // The time for the pages does not count against `ready`.
      if (test.mayLeak) return { seen: 'checking that it serves no private file', webHealthy: true };
      if (next === undefined) return null;
      const seen = `waiting for a good response to GET ${next.page}`;
      return { seen, webHealthy: true, ...(test.excerpt && { excerpt: test.excerpt }) };
    },
    report(name) {
      const test = testOf(name);
      return test && { ...test.report, ...(isRechecking(test) && { previous: 'awaited' }) };
    },
    forget,
  };
}

/** Returns null if there is nothing to ask. */
async function newTest(deps: SmokeDeps, name: string, order: SmokeOrder): Promise<Test | null> {
  const { host } = deps;
  const { updateId, release, secrets, scope, checkPrivate, inPlace } = order;
  const spec = specOf(host.baseOf(name), release);
  if (spec === null) return null;
  const domain = pageTargetOf(spec, host.proxy?.site(name)?.domains)?.domain ?? '';
  const pages = domain && scope && spec.smoke !== false ? await choosePages(deps, name, order, spec) : [];
  const mayLeak = checkPrivate && hasPort(spec) && readPrivateFiles(host.baseOf(name), release).length > 0;
  if (pages.length === 0 && !mayLeak) return null;
  return { report: { updateId, state: 'due' }, release, secrets, domain, inPlace, pages, ...(mayLeak && { mayLeak }) };
}

async function choosePages(
  deps: SmokeDeps,
  name: string,
  order: SmokeOrder,
  spec: ServiceSpec,
): Promise<Test['pages']> {
  const { host } = deps;
  const { scope, inPlace } = order;
  const listed = spec.smoke || [];
  const old = host.process(name);
  const worked = new Map(order.worked?.map(({ page, ...result }) => [page, result]));
  const all = new Set([...listed, ...worked.keys(), ...(scope === 'all' && old?.state === 'running' ? ['/'] : [])]);
  const pages: Test['pages'] = [];
  // All pages together get the time of one, because the host hold expires.
  const untilMs = deps.clock.nowMs() + pageTimeoutMs;
  for (const page of [...all].toSorted((one, two) => Number(two === '/') - Number(one === '/'))) {
    const leftMs = untilMs - deps.clock.nowMs();
    const before = inPlace && leftMs > 0 ? await askerOf(deps, name, old, page, spec)(leftMs) : null;
    if (listed.includes(page) || worked.has(page) || !inPlace || isAnswered(before))
      pages.push({ page, listed: listed.includes(page), before, worked: worked.get(page) });
  }
  return pages;
}

/** Without the proxy, visitors reach a process before it is healthy. Only a finding counts, because it may serve more later. */
async function searchUnhealthy(
  deps: TestDeps,
  name: string,
  test: Test,
  process: ServiceProcess,
  spec: ServiceSpec,
): Promise<void> {
  if (test.isSearched) return;
  test.isSearched = true;
  const served = await askForPrivateFiles(deps, name, process, spec);
  if (served === 'gone') test.isSearched = false;
  if (typeof served === 'string' || test.report.state !== 'due') return;
  Object.assign(test.report, { state: 'failed', served });
  deps.save(name, test);
}

/** A migration may break the health check too. Late in `ready`, this finds out whether a page fails with it. */
async function sampleUnhealthy(
  deps: TestDeps,
  name: string,
  test: Test,
  process: ServiceProcess,
  spec: ServiceSpec,
): Promise<void> {
  const { clock } = deps;
  if (clock.nowMs() < (test.sampleAtMs ?? process.startedAtMs + spec.readyMs / 2)) return;
  test.sampleAtMs = Number.POSITIVE_INFINITY;
  for (const { page } of test.pages.filter(({ worked }) => worked)) {
    const got = await askerOf(deps, name, process, page, spec)(pageTimeoutMs);
    // The rollback cuts a request, so only a status counts.
    if (test.report.state !== 'due' || !got?.status) break;
    noteLoss(deps, name, test, page, isFailure(got));
    if (isFailure(got)) break;
  }
  test.sampleAtMs = clock.nowMs() + spec.readyMs / 8;
}

/** The guard may roll back before the test ends, so each change is stored at once. */
function noteLoss({ save }: TestDeps, name: string, test: Test, page: string, isLost: boolean): void {
  if (isLost === (test.report.lostPage === page)) return;
  if (isLost) test.report.lostPage = page;
  else delete test.report.lostPage;
  save(name, test);
}

/** After a reboot, the old process may still be starting. Its silence must not excuse the new one. */
async function askOldProcess(deps: TestDeps, name: string, page: string, spec: ServiceSpec): ReturnType<Ask> {
  const { clock, host } = deps;
  const old = host.process(name);
  const isStarting = (now: ServiceProcess | null): boolean =>
    now?.state === 'running' && now.incarnation === old?.incarnation && clock.nowMs() < now.startedAtMs + spec.readyMs;
  for (;;) {
    const got = await askerOf(deps, name, old, page, spec)(pageTimeoutMs);
    if (got !== null || !isStarting(host.process(name))) return got;
    await clock.sleep(checkWaitMs);
  }
}

/** If the process ends meanwhile, its successor gets the remaining pages. */
async function run(
  deps: TestDeps,
  name: string,
  test: Test,
  process: ServiceProcess,
  spec: ServiceSpec,
): Promise<void> {
  const { clock } = deps;
  const { report, inPlace } = test;
  const { startedAtMs } = process;
  report.state = 'running';
  if (test.mayLeak) {
    const served = await askForPrivateFiles(deps, name, process, spec);
    if (served === 'gone') return;
    if (served !== 'none') return void Object.assign(report, { state: 'failed', served });
    delete test.mayLeak;
  }
  for (const { page, listed, before, worked } of [...test.pages]) {
    const askOld = async () => (inPlace ? before : askOldProcess(deps, name, page, spec));
    let last: PageResult = { status: null, end: 'cut' };
    const ask: Ask = async (timeoutMs) => {
      const got = await askerOf(deps, name, process, page, spec)(timeoutMs);
      if (got) last = { status: got.status, end: got.end };
      test.excerpt = got?.excerpt;
      // The page may crash the process before its last attempt.
      if (worked && isFailure(got)) noteLoss(deps, name, test, page, true);
      return got;
    };
    const ofOld = { askOld: async () => worked ?? askOld(), hindersOld: () => deps.isOverloading?.(name) };
    const result = await testPage({ clock, spec, startedAtMs, listed, ask, ...ofOld });
    if (result === 'gone') return;
    if (result !== 'passed') delete report.lostPage;
    if (worked) noteLoss(deps, name, test, page, result !== 'passed');
    if (result !== 'passed') {
      const { attempts, got } = result;
      // A dependency may have failed since the old process answered.
      const latest = isBroken(got) && isAnswered(result.before) ? await askOld() : result.before;
      if (isBroken(got) && isFailure(latest)) report.previous = 'fails';
      else if (inPlace && isBroken(got) && isAnswered(latest)) test.recheckUntilMs = clock.nowMs() + recheckWithinMs;
      const gotBefore = result.before === null ? '' : describeResponse(result.before);
      report.failure = { page, listed, attempts, got: describeResponse(got), gotBefore };
      report.state = 'failed';
      return;
    }
    test.pages.shift();
    report.tested = [...(report.tested ?? []), { page, ...last }];
  }
  report.state = 'passed';
}

/** Gives the previous release, which has started again, the page that failed. The result decides only about the blame. */
async function recheck(
  deps: SmokeDeps,
  name: string,
  test: Test,
  process: ServiceProcess,
  spec: ServiceSpec,
): Promise<void> {
  const { page = '/', before = null } = test.pages[0] ?? {};
  const ask = askerOf(deps, name, process, page, specOf(deps.host.baseOf(name), test.release) ?? spec);
  const { startedAtMs } = process;
  const result = await testPage({
    clock: deps.clock,
    spec,
    startedAtMs,
    listed: false,
    ask,
    askOld: async () => before,
  });
  if (result === 'gone') return;
  if (result !== 'passed') test.report.previous = 'fails';
  test.recheckUntilMs = 0;
}

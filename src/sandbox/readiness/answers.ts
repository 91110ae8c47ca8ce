/**
 * Decides what load balancers hear about a service. The daemon's verdict counts for the process that it has seen. The
 * server checks any other process itself, so a service returns after a reboot, a crash or a rollback without a daemon.
 */

import { existsSync } from 'node:fs';
import { checkHealth, healthOf, innerPortOf } from '../../agent/services/health/checks.ts';
import { isRateLimit, type Probe } from '../../agent/services/health/probe.ts';
import { quietly } from '../../base/files.ts';
import { within } from '../../base/within.ts';
import { specOf } from '../../guard/service/files.ts';
import { readInstalled } from '../../guard/trial/trial-view.ts';
import type { Clock } from '../../ports/clock.ts';
import type { HealthCheckSpec } from '../../ports/services.ts';
import type { Rotation } from '../../services/messages.ts';
import {
  askedPrecisionMs,
  type RotationPaths,
  readAsked,
  readVerdict,
  writeAsked,
} from '../../services/readiness-files.ts';
import type { ServiceHost, ServiceProcess } from '../../services/service-host.ts';

type State = Rotation['state'];

export interface AnswerDeps extends RotationPaths {
  host: Pick<ServiceHost, 'process' | 'baseOf' | 'listener' | 'proxy'>;
  probe: Probe;
  clock: Clock;
}

/** Takes a valid service name. Never rejects. */
export type Answer = (service: string) => Promise<State>;

/** A flood of requests causes no more file reads and checks than these intervals allow. */
const answerMs = 100;
const checkMs = 2_000;
/** A daemon has this long to judge a new process. A crash loop never reaches this age. */
const youngMs = 5_000;
/** An answer waits this long for a check, and then uses the previous result. */
const checkWaitMs = 400;

export function createAnswer(deps: AnswerDeps): Answer {
  const { host, clock } = deps;
  const noteAsked = createAskedLog(deps);
  const passesCheck = createOwnChecks(deps);
  const recent = new Map<string, { atMs: number; state: Promise<State> }>();

  const decide = async (service: string): Promise<State> => {
    const process = host.process(service);
    if (process === null || process.state === 'stopped') return 'out';
    const verdict = readVerdict(deps, service);
    const isFresh = verdict !== null && clock.nowMs() < verdict.untilMs;
    const applies = verdict?.incarnation === process.incarnation && (isFresh || verdict.state === 'in');
    if (isFresh && verdict.lastResort) return 'in';
    if (applies && verdict.state === 'draining') return 'draining';
    if (process.state !== 'running') return 'out';
    // A process in a slot serves until the next one takes over.
    if (process.slot === undefined && readInstalled(host.baseOf(service)) !== process.release) return 'out';
    if (applies) return verdict.state;
    if (verdict?.beside === process.incarnation) return 'in';
    return clock.nowMs() - process.startedAtMs >= youngMs && (await passesCheck(service, process)) ? 'in' : 'out';
  };

  return async (service) => {
    const last = recent.get(service);
    if (last !== undefined && clock.nowMs() - last.atMs < answerMs) return last.state;
    // Anybody can ask, so only the services of this host take up memory.
    if (!existsSync(host.baseOf(service))) return 'out';
    noteAsked(service);
    const state = decide(service).catch((): State => 'out');
    recent.set(service, { atMs: clock.nowMs(), state });
    return state;
  };
}

function createAskedLog(deps: AnswerDeps): (service: string) => void {
  const asked = readAsked(deps);
  let written = new Map(asked);
  return (service) => {
    const nowMs = deps.clock.nowMs();
    asked.set(service, nowMs);
    if (nowMs - (written.get(service) ?? Number.NEGATIVE_INFINITY) < askedPrecisionMs) return;
    written = new Map(asked);
    quietly(() => writeAsked(deps, asked));
  };
}

interface OwnChecks {
  incarnation: string;
  dueMs: number;
  /** As in the daemon, a second check must confirm a failure. */
  lastTwo: [boolean, boolean];
  latest: Promise<void>;
}

function createOwnChecks(deps: AnswerDeps): (service: string, process: ServiceProcess) => Promise<boolean> {
  const { clock } = deps;
  const all = new Map<string, OwnChecks>();
  return async (service, process) => {
    const { incarnation } = process;
    const known = all.get(service);
    const checks: OwnChecks =
      known?.incarnation === incarnation
        ? known
        : { incarnation, dueMs: 0, lastTwo: [false, false], latest: Promise.resolve() };
    all.set(service, checks);
    if (clock.nowMs() >= checks.dueMs) {
      checks.dueMs = Number.POSITIVE_INFINITY;
      checks.latest = checkOnce(deps, service, process, checks.lastTwo[1])
        .catch(() => false)
        .then((passed) => {
          checks.lastTwo = [checks.lastTwo[1], passed];
          checks.dueMs = clock.nowMs() + checkMs;
        });
    }
    await within(clock, checkWaitMs, checks.latest);
    return checks.lastTwo.includes(true);
  };
}

/** The server runs no code of a release, so an open port replaces an `exec` check. */
async function checkOnce(
  { host, probe }: AnswerDeps,
  name: string,
  { release, port, slot }: ServiceProcess,
  ownsSocket: boolean,
): Promise<boolean> {
  const spec = specOf(host.baseOf(name), release);
  if (spec === null) return false;
  const declared = healthOf(spec, host.proxy?.site(name)?.domains);
  const substitute: HealthCheckSpec = port === null ? { kind: 'process' } : { kind: 'tcp' };
  const health = declared.kind === 'exec' ? substitute : declared;
  const checker = { listener: host.listener, execCheck: async () => ({ failure: 'not available' }) };
  const request = { name, replica: slot, health, port, ownsSocket, inner: innerPortOf(spec) };
  const result = await checkHealth({ host: checker, probe }, request);
  return result.passed || isRateLimit(result);
}

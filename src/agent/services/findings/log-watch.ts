/**
 * Searches the log of one instance for failures that health checks miss: during a trial for start steps, and afterwards
 * for denied writes. The rounds of its monitor drive it. Outside a trial it reads only after the host has seen a sign.
 */
import { mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { orElse, quietly } from '../../../base/files.ts';
import { parseOrNull } from '../../../base/parse-as.ts';
import { asClusterError } from '../../../errors.ts';
import type { Clock } from '../../../ports/clock.ts';
import type { InstanceFindings } from '../../../ports/conditions.ts';
import type { Logger } from '../../../ports/logger.ts';
import { rehearsalJob } from '../../../ports/rehearsal.ts';
import type { ServiceSpec } from '../../../ports/services.ts';
import { imageSettingsOf } from '../../../release/image-settings.ts';
import { releasePath } from '../../../release/store.ts';
import { startSigns, writeSigns } from '../../../services/log-signs.ts';
import { oneOffJob } from '../../../services/log-sources.ts';
import { messageIn, parseLoggedWrite, quotesRequest } from '../../../services/logged-write.ts';
import { logLineSchema } from '../../../services/messages/logs.ts';
import type { LogLine } from '../../../services/messages.ts';
import type { RequestEntry, ServiceHost } from '../../../services/service-host.ts';
import { failedStepsMax, nameComplaint, nameFailedStep, type StartedRelease } from '../../../services/start-steps.ts';
import { nameInManifest } from '../../../services/writable-paths.ts';
import { type InstanceStatus, never } from '../health/instance-status.ts';
import { VisitorText } from './visitor-text.ts';

export interface LogWatchDeps {
  host: Pick<ServiceHost, 'baseOf' | 'logSigns' | 'replicas'>;
  clock: Clock;
  logger: Logger;
  /** Default: the findings end with the daemon. */
  findingsDir?: string;
}

export type Watched = Pick<
  InstanceStatus,
  'state' | 'spec' | 'onTrial' | 'isPrevious' | 'installed' | 'secrets' | 'site' | 'process' | 'healthyForMs'
>;

/** The start of the release on trial. */
interface Start {
  release: string;
  secrets: string;
  incarnation: string;
  sinceMs: number;
  /** The log is searched when it is first healthy, and shortly before the end of its soak. */
  searched: 'never' | 'early' | 'late';
  /** A line for each step, by the step's name. */
  steps: Map<string, string>;
  /** The names of its other complaints, which get no note. */
  complaints: Set<string>;
  /** The names that a report has had. */
  reported: string[];
}

const savedSchema = z.object({
  /** The failed start steps of the committed release, and its other complaints. */
  steps: z.array(z.string()),
  denied: logLineSchema.optional(),
});
type Saved = z.infer<typeof savedSchema>;

const searchedLines = 500;
const complaintsMax = 16;
/** The search runs during the last second of the soak, so that the commit need not wait for it. */
const searchAheadMs = 1_000;
/** A known step that fails this soon after a start has had its note. */
const startingMs = 60_000;
const askEveryMs = 5_000;
/** A service may log signs all the time. `found` applies while it has the condition. */
const searchEveryMs = { none: 30_000, found: 600_000 };
/** A line is judged only after this time, because the proxy logs a request at its end. */
const settleMs = 3_000;
const searchedMs = 120_000;
const deniedKeptMs = 7 * 86_400_000;

/** No method throws or rejects. */
export class LogWatch {
  private readonly visitors = new VisitorText();
  private readonly file: string | undefined;
  private saved: Saved;
  private start: Start | null = null;
  private searching: Promise<void> | null = null;
  private askedMs = never;
  private searchedAtMs = never;
  /** On the wall clock. The requests from before the daemon's start are unknown, so earlier lines cannot be judged. */
  private judgedUntilMs: number;

  private readonly deps: LogWatchDeps;
  private readonly name: string;

  constructor(deps: LogWatchDeps, name: string) {
    this.deps = deps;
    this.name = name;
    const file = deps.findingsDir && join(deps.findingsDir, `${name}.log.json`);
    this.file = file;
    this.saved = (file && orElse(() => parseOrNull(readFileSync(file, 'utf8'), savedSchema), null)) || { steps: [] };
    this.judgedUntilMs = this.wallMs();
  }

  observe(instance: Watched): Pick<InstanceFindings, 'writeDenied'> {
    if (this.deps.host.logSigns === undefined) return {};
    if (instance.onTrial) this.followTrial(instance);
    else this.followCommitted(instance);
    return this.saved.denied ? { writeDenied: true } : {};
  }

  hear(entry: RequestEntry): void {
    this.visitors.hear(entry);
  }

  /** The search for start steps, while it runs. */
  pending(): Promise<void> | null {
    return this.start && this.searching;
  }

  /** Returns a line for each failed step of the trial that the committed release did not have. */
  reportSteps(): string[] {
    if (this.start === null) return [];
    this.start.reported = [...this.start.steps.keys()];
    return [...this.start.steps].flatMap(([step, line]) => (this.isKnown(step) ? [] : line));
  }

  /** The names of all that the committed release has complained about during its start, which was healthy. */
  survivedSteps(): string[] {
    return this.saved.steps;
  }

  /** The line behind the condition. Only readers of the log may get it. */
  deniedWrite(): LogLine | undefined {
    return this.saved.denied;
  }

  /** A user has restarted the service, perhaps because the cause is gone. */
  noteRestart(): void {
    this.save({ steps: this.saved.steps });
    this.judgedUntilMs = this.wallMs();
    this.searchedAtMs = never;
  }

  /** The service was removed. */
  forget(): void {
    this.save({ steps: [] });
  }

  /** 0.9.0 has saved one name for all steps that need root. */
  private isKnown(step: string): boolean {
    const { steps } = this.saved;
    return steps.includes(step) || (step.startsWith('root ') && steps.includes('root'));
  }

  private followTrial({ state, spec, process, isPrevious, installed, secrets, healthyForMs }: Watched): void {
    if (spec === null || process === null || isPrevious) return;
    const { incarnation, startedAtMs: sinceMs } = process;
    if (this.start?.incarnation !== incarnation)
      this.start = {
        release: installed,
        secrets,
        incarnation,
        sinceMs,
        searched: 'never',
        steps: new Map(),
        complaints: new Set(),
        reported: [],
      };
    const { start } = this;
    const due = healthyForMs >= spec.soakMs - searchAheadMs ? 'late' : 'early';
    if (state !== 'healthy' || start.searched === due || start.searched === 'late') return;
    start.searched = due;
    this.search(() => this.findSteps(start, spec));
  }

  private followCommitted(instance: Watched): void {
    const { spec, installed, secrets, process } = instance;
    const { start } = this;
    this.start = null;
    // After a rollback, the former release or secrets are installed again.
    if (start?.release === installed && start.secrets === secrets && start.incarnation === process?.incarnation) {
      this.save({ steps: [...new Set([...start.reported, ...start.complaints])] });
      this.searchedAtMs = never;
    }

    const nowMs = this.deps.clock.nowMs();
    if (nowMs - this.askedMs < askEveryMs) return;
    this.askedMs = nowMs;
    const { steps, denied } = this.saved;
    if (denied && (denied.release !== installed || this.wallMs() - Date.parse(denied.at) > deniedKeptMs))
      this.save({ steps });
    const signMs = this.deps.host.logSigns?.latestMs(this.name) ?? never;
    const isDue = nowMs - this.searchedAtMs >= searchEveryMs[this.saved.denied ? 'found' : 'none'];
    if (spec === null || signMs <= this.judgedUntilMs || !isDue || this.searching !== null) return;
    this.searchedAtMs = nowMs;
    this.search(() => this.findWrite(instance, spec, signMs));
  }

  /** Searches run in order. */
  private search(work: () => Promise<void>): void {
    const mine = (this.searching ?? Promise.resolve())
      .then(work)
      .catch((thrown: unknown) => {
        const { message } = asClusterError(thrown);
        this.deps.logger.warn({ service: this.name, error: message }, 'cannot search the log of a service');
      })
      .finally(() => {
        if (this.searching === mine) this.searching = null;
      });
    this.searching = mine;
  }

  private async findSteps(start: Start, spec: ServiceSpec): Promise<void> {
    const untilMs = this.wallMs();
    const lines = await this.read(start.release, startSigns, this.deps.clock.nowMs() - start.sinceMs + 1_000);
    const paths = this.pathsOf(start.release, spec);
    start.steps = new Map();
    start.complaints = new Set();
    for (const { at, job, text: raw } of lines) {
      const text = messageIn(raw);
      if (job !== undefined || quotesRequest(text) || this.visitors.wasQuotedAt(Date.parse(at))) continue;
      const step = nameFailedStep(text, paths);
      if (step !== null && start.steps.size < failedStepsMax) start.steps.set(step, text.slice(0, 500));
      const complaint = step === null ? nameComplaint(text, paths) : null;
      if (complaint !== null && start.complaints.size < complaintsMax) start.complaints.add(complaint);
    }
    this.judgedUntilMs = untilMs;
  }

  private async findWrite({ installed, site, process }: Watched, spec: ServiceSpec, signMs: number): Promise<void> {
    const { host, clock } = this.deps;
    const untilMs = this.wallMs();
    const fromMs = Math.max(this.judgedUntilMs, signMs - searchedMs);
    await clock.sleep(settleMs);
    const lines = await this.read(installed, writeSigns, this.wallMs() - fromMs);
    const paths = this.pathsOf(installed, spec);
    const replicas = host.replicas?.(this.name);
    const isStartStep = (line: LogLine, message: string): boolean => {
      if (!this.isKnown(nameFailedStep(message, paths) ?? '')) return false;
      const writer = line.process === undefined ? process : replicas?.get(line.process);
      const lineMs = clock.nowMs() - (this.wallMs() - Date.parse(line.at));
      // Each job passes through the same entrypoint.
      return line.job !== undefined || lineMs < (writer?.startedAtMs ?? lineMs) + startingMs;
    };
    const found = lines.flatMap((line) => {
      const atMs = Date.parse(line.at);
      // The user who starts these sees their output.
      if (atMs <= fromMs || atMs > untilMs || line.job === oneOffJob || line.job === rehearsalJob) return [];
      const write = parseLoggedWrite(line.text, installed, paths);
      if (write === null || isStartStep(line, write.message)) return [];
      return this.visitors.isGenuine(write, atMs, site !== undefined) ? { ...line, text: write.message } : [];
    });
    this.judgedUntilMs = untilMs;
    const denied = found.at(-1);
    if (denied !== undefined) this.save({ ...this.saved, denied });
  }

  private async read(release: string, pattern: string, sinceMs: number): Promise<LogLine[]> {
    const query = {
      service: this.name,
      release,
      pattern,
      sinceMs: Math.max(0, Math.ceil(sinceMs)),
      limit: searchedLines,
    };
    return (await this.deps.host.logSigns?.search(query))?.lines ?? [];
  }

  private pathsOf(release: string, spec: ServiceSpec): StartedRelease {
    const listed = (field: 'writable' | 'data'): string[] =>
      (spec[field] ?? []).map((path) => nameInManifest(spec, field, path));
    const image = imageSettingsOf(spec, releasePath(this.deps.host.baseOf(this.name), release));
    return { writable: listed('writable'), data: listed('data'), workdir: image?.workdir, user: image?.user };
  }

  private wallMs(): number {
    return Date.parse(this.deps.clock.wallIso());
  }

  /** The file exists only while there is something to remember. */
  private save(now: Saved): void {
    const { file } = this;
    this.saved = now;
    if (file === undefined) return;
    quietly(() => {
      if (now.steps.length === 0 && now.denied === undefined) return rmSync(file, { force: true });
      mkdirSync(dirname(file), { recursive: true });
      writeFileSync(`${file}.new`, JSON.stringify(now), { mode: 0o600 });
      renameSync(`${file}.new`, file);
    });
  }
}

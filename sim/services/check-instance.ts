/** Checks P2, P3, P4, P7 and the host hold for one instance. It reads the disk and the processes, never a report. */

import { hasArrived } from '../../src/guard/service/data/unstarted.ts';
import { readDamage } from '../../src/guard/trial/release-integrity.ts';
import type { Trial } from '../../src/guard/trial/trial-file.ts';
import { committedHere } from '../../src/release/committed.ts';
import { emptyRelease } from '../../src/services/base-directory.ts';
import type { HostRequest } from '../../src/services/service-host.ts';
import { readBack } from '../world/texts.ts';
import { timing } from './applications.ts';
import { isOverlapping } from './check-overlap.ts';
import { assignedProcesses } from './check-processes.ts';
import type { App, Daemon, Instance, InstanceChecker } from './types.ts';

/** The watcher's poll, and a start. */
const slackMs = 1_000;
/** A check that fails this shortly before a commit arrives while the host hashes the release. */
const hashingMs = 400;
/** Checks that only time out for this long leave the soak unbroken. It repeats the product's rule on purpose. */
const silenceMs = 15_000;

export class SimInstanceChecker implements InstanceChecker {
  committed = emptyRelease;
  revision = '';
  trial: Trial | null = null;
  request: HostRequest | null = null;
  readonly everInstalled = new Set<string>();
  changedAtMs = 0;
  /** The trial of a release that overlaps, if it was open at the boot. */
  private interrupted: string | null = null;
  private requested = { atMs: 0, knewOfDamage: false };
  private readonly instance: Instance;
  private installed: string | null = null;
  private switchedAtMs = 0;
  /** The process that served after the latest start. */
  private serving: App | null = null;
  /** The process that ran when the latest trial began. */
  private beforeTrial: App | null = null;
  /** The committed state before a commit that a power cut may still undo. */
  private beforeCommit: { committed: string; revision: string } | null = null;
  private limits = { sinceMs: 0, starts: 0, wasHealthy: false };
  private checks: { passingSinceMs: number; provedUntilMs: number; silentSinceMs?: number } = {
    passingSinceMs: Infinity,
    provedUntilMs: -Infinity,
  };
  /** The daemon that ordered the restart in progress. Only a trial holds the host beyond the life of a daemon. */
  private restart: { by: Daemon | null; untilMs: number } | null = null;

  constructor(instance: Instance) {
    this.instance = instance;
  }

  begins(request: HostRequest): void {
    const { world, base } = this.instance;
    this.request = request;
    world.overlap.requested(this.instance, request);
    world.errors.requested(this.instance, request);
    // A change of the processes on trial renews the deadline of the commit.
    if (request.verb === 'assign') this.limits.sinceMs = this.nowMs;
    this.requested = { atMs: this.nowMs, knewOfDamage: world.copies !== 'intact' && readDamage(base).length > 0 };
  }

  diskChanged(change: string, path: string): void {
    if (change === 'fsync') this.beforeCommit = null;
    if (change !== 'rename' && change !== 'unlink' && change !== 'rmdir') return;
    const commits = path.endsWith(change === 'unlink' ? '/trial.json' : '/trial.committed.json');
    if (commits && this.trial !== null) {
      if (this.request?.verb !== 'commit' && this.cannotReturn(this.trial)) this.keep(this.trial);
      else this.commit(this.trial);
    }
    if (change === 'rmdir' || path.endsWith('/dist') || path.endsWith('trial.json') || path.endsWith('ending.json'))
      this.readDisk(false);
  }

  booted(): void {
    if (this.beforeCommit !== null && this.trialOnDisk() !== null) Object.assign(this, this.beforeCommit);
    this.request = null;
    this.limits.sinceMs = this.nowMs;
    this.readDisk(true);
    const { trial, instance } = this;
    const hasSwitched = trial !== null && isOverlapping(instance.world.releases.get(trial.release));
    this.interrupted = hasSwitched && assignedProcesses(instance, trial.release).web ? trial.id : null;
    this.changedAtMs = this.nowMs;
  }

  touchedManually(): void {
    this.limits.sinceMs = this.nowMs;
    this.limits.starts -= 1;
    this.restart = null;
  }

  restartAsked(): void {
    const verb = this.request?.verb;
    if (verb === 'assign') this.limits.starts -= 1;
    if (verb === 'activate' || verb === 'rollback' || verb === 'restart' || verb === 'stop')
      this.instance.world.rotation.plannedStop(this.instance);
    if (verb !== 'restart' && verb !== 'stop' && verb !== 'start') return;
    this.requireFreeHost({ isTrial: false });
    this.restart = { by: this.instance.host.daemon, untilMs: this.instance.app === null ? 0 : Infinity };
  }

  started(release: string): void {
    const { world, web } = this.instance;
    // The process of a slot may still have to be replaced.
    const app = web.apps.get('web') ?? null;
    // A repeated start of the instance leaves the process in its slot running.
    const isSame = this.serving !== null && this.serving === this.instance.app;
    this.serving = this.instance.app;
    if (!isSame) this.checks = { passingSinceMs: Infinity, provedUntilMs: -Infinity };
    if (this.interrupted === this.trial?.id && release === this.trial.release)
      this.violate('reboot', `continues the trial of ${world.label(release)} after a reboot`);
    if (this.restart?.untilMs === Infinity)
      this.restart.untilMs = app === null || app.listensAtMs === Infinity ? 0 : app.listensAtMs;
    if (app !== null && !this.hasSecrets(this.trial?.secrets ?? this.revision))
      this.violate('secrets', 'starts with secrets that are not installed');
    if (release === this.trial?.release) {
      if (++this.limits.starts > this.trial.bootsMax)
        this.violate('P3', `started ${this.limits.starts} times on trial`);
      if (app?.flaw && !app.isDamaged && release !== this.committed) world.checker.suspects.add(release);
    } else if (release !== this.committed) {
      this.violate('P2', `starts ${world.label(release)}, which is neither committed nor on trial`);
    }
  }

  slotStarted({ unit, release, flaw, isDamaged, password }: App): void {
    const { world, web, proxy } = this.instance;
    if (flaw && !isDamaged && release.hash !== this.committed) world.checker.suspects.add(release.hash);
    // A manual stop can cancel the start that follows a switch. The old slot is the rollback target all the same.
    const isRollbackTarget =
      this.trial !== null && release.hash === this.committed && this.trial.release !== release.hash;
    if (unit !== web.current || (isRollbackTarget && (proxy.route?.serves ?? unit) !== unit)) return;
    this.serving = this.instance.app;
    this.checks = { passingSinceMs: Infinity, provedUntilMs: -Infinity };
    if (this.nowMs - this.changedAtMs < slackMs) return;
    if (release.hash !== this.installed) this.violate('P2', `starts ${release.spec.version}, which is not installed`);
    if (password !== world.secrets.passwordOf(this.trial?.secrets ?? this.revision))
      this.violate('secrets', 'starts with secrets that are not installed');
  }

  probed(passed: boolean): void {
    const { checks, nowMs } = this;
    const { app, world, service } = this.instance;
    if (app === null || app.release.hash !== this.trial?.release) return;
    // In a trial of secrets alone, the old process has the same release.
    if (app === this.beforeTrial && app.stopping === 'requested') return;
    delete checks.silentSinceMs;
    if (!passed) {
      if (world.outages.has(service)) world.checker.mistaken.set(app.release.hash, 'an outside dependency was down');
      checks.passingSinceMs = Infinity;
      checks.provedUntilMs = Math.min(checks.provedUntilMs, nowMs + hashingMs);
      return;
    }
    if (!this.limits.wasHealthy) world.reach('healthy', this.instance);
    this.limits.wasHealthy = true;
    checks.passingSinceMs = Math.min(checks.passingSinceMs, nowMs);
    if (nowMs - checks.passingSinceMs >= app.release.spec.soakMs) checks.provedUntilMs = Infinity;
  }

  timedOut(sinceMs: number): void {
    const { checks, nowMs } = this;
    checks.silentSinceMs ??= sinceMs;
    // Only a later check that passes proves the process again.
    checks.provedUntilMs = -Infinity;
    if (nowMs - checks.silentSinceMs >= silenceMs) checks.passingSinceMs = Infinity;
  }

  tick(): void {
    const { trial, limits, nowMs } = this;
    const { app } = this.instance;
    // Behind the proxy, a process gets `stop` for its requests, and again after its signal.
    const { world, proxy } = this.instance;
    const drainMs = proxy.route === null ? 0 : timing.stopMs;
    const stopMs = drainMs + timing.stopMs + slackMs;
    if (app !== null && app.release.hash !== this.installed && nowMs - this.switchedAtMs > stopMs) {
      this.violate('P3', `still runs ${app.release.spec.version}, which is no longer installed`);
    }
    world.processes.tick(this.instance, this.installed, nowMs - this.switchedAtMs - drainMs);
    if (trial === null) return;
    const wasHealthyBeside = app !== null && app.unit !== 'web' && world.traffic.hasPassed(app);
    const limitMs =
      limits.wasHealthy || wasHealthyBeside || !assignedProcesses(this.instance, trial.release).web
        ? trial.trialMs
        : trial.healthTimeoutMs;
    // The guard waits ten more seconds for a first start.
    const startMs = limits.starts > 0 ? 0 : 10_000;
    if (nowMs - limits.sinceMs > stopMs + startMs + limitMs) this.violate('P3', `is on trial beyond its ${limitMs} ms`);
  }

  isDisrupted(): boolean {
    const { restart } = this;
    return this.trial !== null || (restart?.by?.proc.dead === false && this.nowMs < restart.untilMs);
  }

  private get nowMs(): number {
    return this.instance.world.sched.now();
  }

  private hasSecrets(revision: string): boolean {
    const { app, world } = this.instance;
    return app?.password === world.secrets.passwordOf(revision);
  }

  private violate(promise: string, text: string): void {
    this.instance.world.violate(promise, `${this.instance.name} ${text}`);
  }

  private requireFreeHost({ isTrial }: { isTrial: boolean }): void {
    const { host, world } = this.instance;
    const mayShare = (one: Instance): boolean => isTrial && world.shared.mayRunTogether(this.instance, one);
    const other = host.instances.find((one) => one !== this.instance && one.checker.isDisrupted() && !mayShare(one));
    if (other !== undefined || host.ownUpdate === 'trial')
      this.violate('one disruption', `is disrupted together with ${other?.service ?? 'claudecluster'}`);
  }

  /** The request must have seen all earlier damage that `lstat` shows, and all that the host knew of. */
  private requireVerified(release: string, action: string): void {
    const { copies, world } = this.instance;
    const { atMs, knewOfDamage } = this.requested;
    if (copies.damageOf(release).some(({ sinceMs, isHidden }) => sinceMs < atMs && (!isHidden || knewOfDamage)))
      this.violate('P7', `${action} a damaged ${world.label(release)}`);
  }

  private commit(trial: Trial): void {
    const { release, secrets = this.revision } = trial;
    const { app, world, name } = this.instance;
    world.trace.line(`${name} commits ${world.label(release)}`);
    if (app?.release.hash !== (assignedProcesses(this.instance, release).web ? release : undefined))
      this.violate('P4', 'commits a release that is not running');
    world.overlap.commits(this.instance, trial);
    world.errors.commits(this.instance, trial);
    world.members.commits(this.instance, trial);
    world.processes.commits(this.instance, trial, world.secrets.passwordOf(secrets));
    if (app !== null && this.nowMs > this.checks.provedUntilMs) this.violate('P4', 'commits without a whole soak');
    if (app !== null && !this.hasSecrets(secrets)) this.violate('P4', 'commits secrets that are not in use');
    this.requireVerified(release, 'commits');
    this.beforeCommit = { committed: this.committed, revision: this.revision };
    this.revision = secrets;
    this.committed = release;
    this.trial = null;
    // The trial has replaced the process of an earlier restart.
    this.restart = null;
  }

  private cannotReturn({ release, knownGood }: Trial): boolean {
    const { world, base } = this.instance;
    const hasMovedHere = world.features.moves && knownGood === emptyRelease && hasArrived(base);
    return release !== knownGood && (hasMovedHere || world.oneWay.isBarred(this.instance, knownGood));
  }

  /** A failed trial ends on its own release, because the floor forbids the previous one, or a move has just brought it. */
  private keep({ release, secrets = this.revision }: Trial): void {
    const { world, name } = this.instance;
    world.trace.line(`${name} keeps ${world.label(release)}`);
    world.count('kept by the floor');
    this.beforeCommit = { committed: this.committed, revision: this.revision };
    Object.assign(this, { committed: release, revision: secrets, trial: null });
  }

  private trialOnDisk(): Trial | null {
    const { base } = this.instance;
    const text = globalThis.simReadText(`${base}/trial.json`) ?? globalThis.simReadText(`${base}/trial.ending.json`);
    return text === null ? null : (readBack(text) as Trial);
  }

  private readDisk(isBoot: boolean): void {
    const { instance, trial: before } = this;
    const { world } = instance;
    const installed = globalThis.simReadLink(`${instance.base}/dist`)?.slice('releases/'.length) ?? null;
    if (installed !== this.installed) this.switchedAtMs = this.nowMs;
    this.installed = installed;
    if (installed !== null) this.everInstalled.add(installed);
    if (installed === null) this.revision = '';
    if (installed === null ? this.committed !== emptyRelease : !instance.has(installed))
      this.violate('P2', 'has no complete release at dist');
    const onDisk = this.trialOnDisk();
    this.trial = onDisk?.release === installed ? onDisk : null;
    if (onDisk === null && before?.release === installed && this.cannotReturn(before)) this.keep(before);
    // A rollback passes over a target that the host knows to be damaged.
    const isSubstitute = this.trial === null && instance.copies.everDamaged.has(this.committed);
    if (
      isSubstitute &&
      (before !== null || isBoot) &&
      installed !== null &&
      committedHere(instance.base).includes(installed)
    )
      this.committed = installed;
    if ((this.trial?.knownGood ?? installed ?? emptyRelease) !== this.committed) {
      this.violate('P2', `has ${world.label(installed)} at dist, without a way to ${world.label(this.committed)}`);
    }
    if (isBoot || this.trial?.id === before?.id) return;
    this.changedAtMs = this.nowMs;
    if (before !== null && !this.cannotReturn(before)) world.checker.rolledBack(instance, before);
    if (this.trial === null) return;
    this.beforeTrial = instance.app;
    this.limits = { sinceMs: this.nowMs, starts: 0, wasHealthy: false };
    this.checks = { passingSinceMs: Infinity, provedUntilMs: -Infinity };
    world.shared.trialBegins(instance, this.trial);
    this.requireFreeHost({ isTrial: true });
    this.requireVerified(this.trial.release, 'switches to');
    world.checker.trialBegins(instance, this.trial);
  }
}

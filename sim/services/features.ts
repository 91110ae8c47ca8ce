/** The optional features that a seed uses. Most seeds use few, because each makes a story longer. */
import type { ServiceSpec } from '../../src/ports/services.ts';
import { createRandom, type Random } from '../world/random.ts';

export interface Features {
  /** The manifests' times behind a load balancer, or null without one. */
  balancer: Pick<ServiceSpec, 'drainMs' | 'settleMs'> | null;
  jobs: boolean;
  /** Only with `jobs`: the user sets up snapshots first. */
  snapshots: boolean;
  /** Only with `jobs` and without `snapshots`: each instance has a SQLite file. */
  localCopies: boolean;
  secrets: boolean;
  labels: boolean;
  processes: boolean;
  schedules: boolean;
  domains: boolean;
  /** Only with `domains`: the cluster has one host, and every release has a domain. */
  oneServer: boolean;
  /** Only with `domains`: the proxies have a load, and releases fail requests. */
  errors: boolean;
  /** Only with `domains`: the story begins with a rollback, which is often urgent. */
  rollback: boolean;
  /** Only with `domains`: the releases have `assets`. */
  assets: boolean;
  /** The number of members of each service, or 0 for ordinary services. */
  quorum: number;
  oneWay: boolean;
  /** Only with `processes`: good workers recycle, and `web` leaves checks unanswered on trial. */
  busy: boolean;
  /** Only with `processes`: the guard of a replica takes time before and after it records a start. */
  slowStarts: boolean;
  /** The manifests have the default `ready` and `soak`. */
  defaultTimes: boolean;
  /** Only with `errors`: each host gets 1 to 20 requests a second. */
  fewRequests: boolean;
  /** Only with `errors`: the story begins with a release that fails under `watch`, and the faults aim at that. */
  watch: boolean;
  /** Only with `jobs`: the story begins with a migration that breaks both releases, and the faults aim at that. */
  brokenMigration: boolean;
  /** Only with `domains`: most releases have an inner server on a fixed or a random port. */
  innerPort: boolean;
  /** Only with `oneServer`: the service has its own database, and the faults aim at that and at the host's memory. */
  surroundings: boolean;
  /** One server with default times, whose daemon leaves for long once a trial gets requests. */
  unattendedTrial: boolean;
  /** Three services with domains get several requests each. A host's free memory has room for this many more processes. */
  sharedTrials: { spareProcesses: number } | null;
  /** The story is one of sim/moves/. */
  moves: boolean;
}

export const featureNames = [
  'balancer',
  'jobs',
  'snapshots',
  'localCopies',
  'secrets',
  'labels',
  'processes',
  'schedules',
  'domains',
  'oneServer',
  'errors',
  'rollback',
  'assets',
  'quorum',
  'oneWay',
  'busy',
  'slowStarts',
  'defaultTimes',
  'fewRequests',
  'watch',
  'brokenMigration',
  'innerPort',
  'surroundings',
  'unattendedTrial',
  'sharedTrials',
  'moves',
] as const;

export const noFeatures: Features = {
  balancer: null,
  jobs: false,
  snapshots: false,
  localCopies: false,
  secrets: false,
  labels: false,
  processes: false,
  schedules: false,
  domains: false,
  oneServer: false,
  errors: false,
  rollback: false,
  assets: false,
  quorum: 0,
  oneWay: false,
  busy: false,
  slowStarts: false,
  defaultTimes: false,
  fewRequests: false,
  watch: false,
  brokenMigration: false,
  innerPort: false,
  surroundings: false,
  unattendedTrial: false,
  sharedTrials: null,
  moves: false,
};

export function featuresOf(seed: number): Features {
  const random = createRandom(seed, 'services');
  // With this name, no seed of an older mutant has moves.
  const moves = random.fork('moves 23988');
  if (moves.chance(0.04)) return pickForMoves(moves);
  // With this name, no seed of an older mutant has shared trials.
  const shared = random.fork('shared trials 62');
  if (shared.chance(0.02)) return pickForSharedTrials(shared);
  const main = pickMain(random);
  // With this name, few of the seeds in sim/mutants/caught-by.json change.
  const further = random.fork('further 396');
  const isAimed = main.oneServer && further.chance(0.3);
  const watch = isAimed && main.errors;
  const brokenMigration = isAimed && main.jobs && !watch && !main.rollback;
  const fewRequests = main.errors && further.chance(0.35);
  const defaultTimes = further.chance(fewRequests ? 0.4 : watch || brokenMigration ? 0.2 : 0.02);
  // With this name, each older mutant keeps a seed in sim/mutants/caught-by.json.
  const innerPort = main.domains && !isAimed && !main.errors && random.fork('inner port 250').chance(0.1);
  // A database would add rehearsals and dumps to a story with jobs.
  const mayHaveDatabase = main.oneServer && !main.jobs && !innerPort;
  // With this name, each older mutant keeps a seed in sim/mutants/caught-by.json.
  const surroundings = mayHaveDatabase && random.fork('surroundings 184').chance(0.15);
  const isPlain = main.oneServer && main.domains && !isAimed && !main.errors && !innerPort && !surroundings;
  const unattendedTrial = isPlain && random.fork('unattended trial').chance(0.25);
  const mayCopy = main.jobs && !main.snapshots && main.quorum === 0;
  // With this name, no seed of an older mutant has local copies.
  const localCopies = mayCopy && random.fork('local copies 898').chance(0.15);
  // With this name, no seed of an older mutant has slow starts.
  const slowStarts = main.processes && !main.busy && random.fork('slow starts 1699').chance(0.2);
  const times = { defaultTimes: defaultTimes || unattendedTrial };
  return {
    ...main,
    ...times,
    watch,
    brokenMigration,
    fewRequests,
    innerPort,
    surroundings,
    unattendedTrial,
    localCopies,
    slowStarts,
  };
}

function pickMain(random: Random): Features {
  // With this name, each older mutant keeps a seed in sim/mutants/caught-by.json.
  const oneServer = random.fork('one server 866750');
  if (oneServer.chance(1 / 3)) return pickForOneServer(oneServer);
  // With this name, it changes no seed in sim/mutants/caught-by.json that an older mutant needs.
  const stateful = random.fork('stateful 1520');
  const busy = random.fork('busy 6');
  if (busy.chance(0.03)) return { ...noFeatures, busy: true, processes: true, domains: busy.chance(0.3) };
  // With this name, no seed of an older mutant has assets.
  const assets = random.fork('assets 134');
  if (assets.chance(0.03)) {
    const errors = assets.chance(0.3);
    const story = { errors, rollback: !errors && assets.chance(0.4) };
    return { ...noFeatures, ...pickWithDomains(assets), ...story, labels: false, assets: true };
  }
  const share = stateful.next();
  if (share < 0.06) return pickWithQuorum(stateful);
  const features = { ...noFeatures, ...pickOrdinary(random), oneWay: share < 0.11 };
  // With this name, no seed of an older mutant has snapshots.
  return { ...features, snapshots: features.jobs && random.fork('snapshots 490').chance(0.2) };
}

function pickForMoves(random: Random): Features {
  const [domains, processes, schedules] = [random.chance(0.7), random.chance(0.35), random.chance(0.1)];
  const others = { secrets: random.chance(0.25), jobs: random.chance(0.15) };
  return { ...noFeatures, ...others, moves: true, domains, processes, schedules };
}

function pickForSharedTrials(random: Random): Features {
  const sharedTrials = { spareProcesses: random.pick([2, 4, 10, 10, 10, 10]) };
  const others = { oneServer: random.chance(0.6), processes: random.chance(0.15), jobs: random.chance(0.1) };
  return { ...noFeatures, ...others, domains: true, sharedTrials };
}

/** Most users have this setup. */
function pickForOneServer(random: Random): Features {
  const [errors, jobs, processes] = [random.chance(0.3), random.chance(0.35), random.chance(0.2)];
  return {
    ...noFeatures,
    oneServer: true,
    domains: true,
    errors,
    jobs,
    processes,
    rollback: !errors && random.chance(0.1),
    snapshots: jobs && random.chance(0.3),
    secrets: random.chance(0.2),
    assets: random.chance(0.15),
    schedules: !errors && random.chance(0.04),
    oneWay: random.chance(0.04),
  };
}

function pickWithQuorum(random: Random): Features {
  return {
    ...noFeatures,
    quorum: random.chance(0.7) ? 3 : random.pick([1, 1, 2, 5, 5, 5]),
    balancer: random.chance(0.08) ? { drainMs: 800, settleMs: 0 } : null,
    jobs: random.chance(0.08),
    secrets: random.chance(0.2),
    oneWay: random.chance(0.2),
  };
}

function pickOrdinary(random: Random): Partial<Features> {
  // With this name, few of the seeds in sim/mutants/caught-by.json have domains.
  const domains = random.fork('domains 397');
  if (domains.chance(0.15)) {
    // With these names, none of the seeds of older mutants has either feature.
    const errors = random.fork('errors 3').chance(0.35);
    return { ...pickWithDomains(domains), errors, rollback: !errors && random.fork('rollback 9').chance(0.15) };
  }
  const parts = random.fork('schedules');
  const schedules = parts.chance(0.05);
  const features = {
    ...pickOthers(random.fork('features')),
    schedules,
    processes: parts.chance(schedules ? 0.25 : 0.1),
  };
  // A story of schedules lasts minutes, in which the balancer's questions would cost more than all the rest.
  return schedules ? { ...features, balancer: null } : features;
}

/** The proxy takes the place of the load balancer. */
function pickWithDomains(random: Random): Partial<Features> {
  const others = { jobs: random.chance(0.2), secrets: random.chance(0.2), labels: random.chance(0.08) };
  return { ...others, processes: random.chance(0.15), domains: true };
}

function pickOthers(random: Random): Partial<Features> {
  const main = random.chance(0.3) ? random.pick(['balancer', 'balancer', 'jobs', 'jobs', 'secrets', 'labels']) : null;
  const uses = (name: keyof Features): boolean => main === name || (main !== null && random.chance(0.15));
  const times = random.chance(0.06) ? {} : { drainMs: 800, settleMs: random.pick([0, 1_200]) };
  return {
    balancer: uses('balancer') ? times : null,
    jobs: uses('jobs'),
    secrets: uses('secrets'),
    labels: uses('labels'),
  };
}

/** `claudecluster services check` */
import { resolve } from 'node:path';
import { type Context, type GlobalOptions, printLines, printResult, withSession } from '../../client/context.ts';
import { formatBytes, formatDuration, parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { createMeter, displayOnStderr } from '../../client/meter.ts';
import { type Line, line, short, span, table } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { answerLines } from '../../client/services/quorum-text.ts';
import { placementText } from '../../client/services/service-text.ts';
import { packApplication } from '../../client/services/upload.ts';
import { ClusterError } from '../../errors.ts';
import type { BuildRecipe } from '../../ports/builds.ts';
import { type ImageSource, imageCommand } from '../../ports/images.ts';
import { type ProcessSpec, type ServiceSpec, webProcess } from '../../ports/services.ts';
import { announceRefusal, refuseInheritedAddresses } from '../../project/manifest/inherited-addresses.ts';
import type { PackedService } from '../../project/pack.ts';
import type { CliCommand } from '../register.ts';
import { withGlobals, withVia } from '../register.ts';
import { manifestHelp, versionHelp } from '../services/flags.ts';
import { type EnvOption, envOption } from '../services/service-argument.ts';

interface CheckOptions extends GlobalOptions, EnvOption {
  version?: string;
  manifest?: string;
  pushBytesMax?: string;
  live?: boolean;
}

export function registerCheck(services: CliCommand): void {
  withVia(withGlobals(services.command('check')))
    .description("validate an application's manifest and files, without a cluster")
    .argument('[DIR|ARCHIVE]', 'default: this directory')
    .addOption(envOption('show only this environment (default: the service itself and all environments)'))
    .option('--version <version>', versionHelp)
    .option('--manifest <file>', manifestHelp)
    .option('--push-bytes-max <bytes>', "the cluster's pushBytesMax, the largest size of a release (default: 2 GiB)")
    .option(
      '--live',
      'also run the deployed `quorum.status` on all members, and show its output (default: ask no host)',
    )
    .examples(
      'claudecluster services check',
      'claudecluster services check ./shop --env staging --json',
      'claudecluster services check --live',
    )
    .runs(check);
}

async function check(ctx: Context, given: string | undefined, options: CheckOptions): Promise<ExitCode> {
  const path = given ?? '.';
  const { json, manifest, pushBytesMax: limit } = options;
  const pushBytesMax = limit === undefined ? undefined : parseCount(limit, '--push-bytes-max');
  if (options.config !== undefined) await refuseManifestInConfig(ctx, options.config);
  const proposal = await (await import('../services/offer-manifest.ts')).showProposal(ctx, path, options);
  const request = { path, version: options.version, manifest, manifestText: proposal?.text, pushBytesMax };
  const meter = createMeter(ctx.clock, displayOnStderr(ctx));
  const pack = async (environment: string | undefined): Promise<PackedService> => {
    const one = await packApplication(ctx, { ...request, environment }, meter);
    await one.done();
    await refuseUndeployable(one.spec);
    return one;
  };
  const packed = await pack(options.env);
  if (proposal !== null) {
    if (!json) await printLines(ctx, packed.notes.map(noteLine));
    // A pipeline relies on this command to notice a manifest that is missing.
    const next = 'save the proposal as that file, or let `claudecluster deploy` save it';
    throw new ClusterError('release-invalid', `${proposal.file} does not exist`, { next });
  }
  refuseInheritedAddresses(packed.spec.name, packed.inherited);
  if (options.live) return checkLive(ctx, await reportOf(ctx, packed), options);
  const environments = new Map<string, PackedService>();
  for (const name of options.env === undefined ? packed.environments : []) {
    const inEnvironment = (error: unknown): never => {
      if (!(error instanceof ClusterError)) throw error;
      throw new ClusterError(error.code, `with --env ${name}: ${error.message}`, error.detail, error);
    };
    environments.set(name, await pack(name).catch(inEnvironment));
  }
  const report = await reportOf(ctx, packed);
  const others = await Promise.all(
    [...environments].map(async ([environment, one]) => ({ environment, ...(await reportOf(ctx, one)) })),
  );
  const rows = [...reportLines(report, []), ...others.flatMap((one) => [[], ...reportLines(one, report.notes)])];
  return printResult(ctx, options, { ...report, ...(others.length > 0 && { environments: others }) }, rows);
}

async function refuseUndeployable(spec: ServiceSpec): Promise<void> {
  const { refuseOnAnyCluster } = await import('../../deploy/2-preflight/any-cluster.ts');
  const [refusal] = refuseOnAnyCluster(spec);
  if (refusal === undefined) return;
  const { seen, wanted, next } = refusal;
  throw new ClusterError('release-invalid', `every cluster would refuse this manifest: ${seen}`, { wanted, next });
}

async function checkLive(ctx: Context, report: Report, options: CheckOptions): Promise<ExitCode> {
  const members = await withSession(ctx, options, ({ services }) => services.askMembers(report.service));
  const rows = [...reportLines(report, []), [], line('`status` of the deployed release:'), ...answerLines(members)];
  await printResult(ctx, options, { ...report, members }, rows);
  return members.every(({ status }) => status !== null) ? exit.done : exit.failed;
}

interface Report extends Pick<PackedService, 'sizeBytes' | 'spec' | 'notes'> {
  service: string;
  /** With it, `sizeBytes` and `target.buildHash` describe the source. The release exists only after a build. */
  build?: BuildRecipe;
  /** Unless it is an archive, `sizeBytes` and `target.buildHash` describe only the spec. */
  image?: ImageSource;
  target: Pick<PackedService['version'], 'version' | 'buildHash' | 'gitCommit'>;
  /** The next due times of each schedule, in ISO 8601. */
  nextTimes?: Record<string, string[]>;
}

async function reportOf({ clock }: Context, packed: PackedService): Promise<Report> {
  const { spec, sizeBytes, notes, inherited, recipe, image } = packed;
  const { version, buildHash, gitCommit } = packed.version;
  const report = {
    service: spec.name,
    target: { version, buildHash, gitCommit },
    sizeBytes,
    spec,
    notes: inherited ? [announceRefusal(inherited), ...notes] : notes,
    ...(recipe && { build: recipe }),
    ...(image && { image }),
  };
  if (spec.schedule === undefined) return report;
  const { dueTimes } = await import('../../services/cron.ts');
  const entries = Object.entries(spec.schedule).map(([name, schedule]) => {
    const dueAfter = dueTimes(schedule);
    const first = dueAfter(Date.parse(clock.wallIso()));
    const times = [first, dueAfter(first)].filter(Number.isFinite);
    return [name, times.map((ms) => new Date(ms).toISOString())];
  });
  return { ...report, nextTimes: Object.fromEntries(entries) };
}

function reportLines(report: Report, shownNotes: string[]): Line[] {
  const { spec, target, sizeBytes, notes, build, image, nextTimes = {} } = report;
  const unchecked = image && uncheckedImageLine(image);
  const files = `${formatBytes(sizeBytes)}, ${build ? 'source' : 'release'} ${short(target.buildHash)}`;
  const pending = unchecked ?? (build && buildLine(build));
  const facts = `  ${unchecked ? 'An image' : files}, for ${placementText(spec.hosts)}`;
  const schedules = Object.entries(spec.schedule ?? {}).map(([name, { at, timeZone = 'UTC', timeoutMs }]) => {
    const next = nextTimes[name]?.map((time) => time.slice(0, 16).replace('T', ' ')) ?? [];
    return [name, at, timeZone, formatDuration(timeoutMs), next.join(', ')].map((text) => line(text));
  });
  return [
    [span(`${spec.name} ${target.version} is valid.`, 'good'), span(facts, 'dim')],
    ...(pending ? [pending] : []),
    ...processLines(spec),
    ...(schedules.length > 0 ? table(['SCHEDULE', 'AT', 'TIME ZONE', 'TIMEOUT', 'NEXT (UTC)'], schedules, '  ') : []),
    ...notes.filter((note) => !shownNotes.includes(note)).map(noteLine),
  ];
}

function uncheckedImageLine(image: ImageSource): Line | undefined {
  if (image.kind === 'archive') return undefined;
  const step = image.kind === 'reference' ? `fetch ${image.ref}` : `build ${image.path}`;
  return line(`  This check does not ${step}. \`deploy --dry-run\` does, and checks the image.`);
}

function buildLine({ node, timeoutMs }: BuildRecipe): Line {
  const runtime = node === undefined ? '' : ` with Node.js ${node}`;
  return line(`  A host builds it${runtime}, within ${formatDuration(timeoutMs)}. \`deploy --dry-run\` tries that.`);
}

const commandText = (argv: string[]): string => (argv[0] === imageCommand ? "(the image's command)" : argv.join(' '));

function processLines({ run, web, processes, hosts: all, static: site }: ServiceSpec): Line[] {
  if (processes === undefined && web === undefined) return [];
  const own: Record<string, Pick<ProcessSpec, 'run' | 'count' | 'hosts' | 'singleton'>> = {
    ...(run.length > 0 && { [webProcess]: { run: site ? [`(serves ${site.dir})`] : run, count: 1, ...web } }),
    ...processes,
  };
  const rows = Object.entries(own).map(([name, { run: argv, count, singleton, hosts = all }]) =>
    [name, singleton ? 'singleton' : `${count} per host`, placementText(hosts), commandText(argv)].map((text) =>
      line(text),
    ),
  );
  return table(['PROCESS', 'REPLICAS', 'HOSTS', 'COMMAND'], rows, '  ');
}

/** Only `--live` reads a configuration, so the command would silently check another manifest than the one that the user named. */
async function refuseManifestInConfig({ cwd }: Context, file: string): Promise<void> {
  const { refuseManifest } = await import('../../config/file.ts');
  const { readProjectFile } = await import('../../project/manifest/project.ts');
  refuseManifest(readProjectFile(resolve(cwd, file), ''), file);
}

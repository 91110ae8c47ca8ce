/** Shows the changes of an adoption or its return, asks, and makes them. */

import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { checkServiceName } from '../../base/service-names.ts';
import { type Context, jsonLine } from '../../client/context.ts';
import { formatBytes, formatDuration } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { type AdoptDeps, adopt } from '../../operator/adopt/adopt.ts';
import { type AdoptionPlan, type AdoptOptions, planAdoption } from '../../operator/adopt/plan-adoption.ts';
import { backupsOf, planReturn, type ReturnPlan, releaseToHost } from '../../operator/adopt/release-to-host.ts';
import { diskError } from '../../release/disk-space.ts';
import { adoptedNames } from '../../root/adopted/monitor.ts';
import { dropInOf, formatDropIn } from '../../systemd/adoption-record.ts';
import { type HostPaths, hostPaths } from '../../systemd/host-paths.ts';
import { createHostDisk } from '../../systemd/program-ports.ts';
import { servicePaths, servicesOf } from '../../systemd/service-paths.ts';
import { systemctl } from '../../systemd/systemctl.ts';
import type { ConsentOptions } from '../consent.ts';
import { requireRoot } from '../host/preconditions.ts';

export type AdoptFlags = ConsentOptions & Omit<AdoptOptions, 'unit' | 'port'> & { port?: string };

const changesShown = 20;
/** A sync may have much to write. */
const programMs = 600_000;

function createDeps({ clock }: Context): AdoptDeps {
  const host = hostPaths();
  requireRoot('change the units of this host');
  if (!existsSync(servicesOf(host.base)))
    throw new ClusterError('refused', 'the claudecluster package is not installed here', {
      next: 'run the command on the host of the unit',
    });
  // The daemon must be able to read what root creates.
  process.umask(0o022);
  const run = (program: string, args: string[]): void => {
    const env = { PATH: '/usr/bin:/bin' };
    const { status, stderr, error } = spawnSync(program, args, { env, encoding: 'utf8', timeout: programMs });
    if (status === 0) return;
    const detail = { seen: error?.message ?? stderr.trim(), next: 'repeat the command; it continues where it ended' };
    throw new ClusterError('service-manager', `${basename(program)} failed`, detail);
  };
  return { host, clock, disk: createHostDisk(), systemctl, run };
}

/** File names come from the application, so control characters are replaced. */
async function print(ctx: Context, { json }: ConsentOptions, lines: string[]): Promise<void> {
  if (!json) await ctx.stdout.write(lines.map((line) => `${line.replace(/\p{C}/gu, '?')}\n`).join(''));
}

async function confirm(ctx: Context, options: ConsentOptions, question: string): Promise<boolean> {
  const { dryRun, yes, json } = options;
  if (!dryRun && !yes && (json || !ctx.canAsk))
    throw new ClusterError('usage', 'cannot ask for confirmation', {
      next: 'pass --yes, or --dry-run to only see the changes',
    });
  const confirmed = !dryRun && (yes || (await ctx.ask(`${question} [y/N] `)));
  if (!confirmed) await print(ctx, options, ['Nothing was changed.']);
  return confirmed;
}

function parsePort(text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (/^[1-9]\d*$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new ClusterError('usage', 'invalid --port', { seen: JSON.stringify(text), wanted: '1 to 65535' });
}

const indented = (text: string, by: number): string[] =>
  text
    .trimEnd()
    .split('\n')
    .map((line) => ' '.repeat(by) + line);
const row = (label: string, text: string): string => `  ${label.padEnd(13)}${text}`;
const noteLines = (notes: string[]): string[] =>
  notes.length === 0 ? [] : ['', ...notes.map((note) => `note: ${note}`)];

export async function adoptUnit(ctx: Context, unit: string, options: AdoptFlags): Promise<ExitCode> {
  const port = parsePort(options.port);
  const deps = createDeps(ctx);
  const { host } = deps;
  if (!existsSync(host.nodeConfig) && !options.dryRun)
    throw new ClusterError('refused', 'this host is not a node', {
      next: 'run claudecluster init or claudecluster join first',
    });
  const plan = await planAdoption(host, systemctl, { ...options, unit, port }).catch((thrown: unknown) => {
    throw diskError(thrown, `reading the code of ${unit}`);
  });
  const { name, record, first, envFiles, notes } = plan;
  await print(ctx, options, adoptionLines(host, plan));
  const adopted = await confirm(ctx, options, `Adopt ${record.unit}?`);
  if (adopted) {
    await adopt(deps, plan);
    const beside = record.program === '' ? 'in your project' : `beside the new ${record.program}`;
    const next =
      first === null
        ? []
        : [
            `Next: adopt it on its other hosts, save this as claudecluster.yaml ${beside}, and run claudecluster deploy:`,
            ...indented(first.manifest, 2),
          ];
    await print(ctx, options, [`${name} is adopted. Nothing was restarted.`, ...next]);
  }
  const { code, program, user, asRoot, kept } = record;
  const release = first && {
    version: first.spec.version,
    port: first.spec.port,
    stopMs: first.spec.stopMs,
    manifest: first.manifest,
  };
  const dropIn = { path: dropInOf(host, record.unit), text: formatDropIn(servicePaths(host, name), record) };
  if (options.json)
    await jsonLine(ctx, {
      service: name,
      unit: record.unit,
      adopted,
      code,
      program,
      user,
      asRoot,
      envFiles,
      kept,
      ...release,
      dropIn,
      notes,
    });
  return exit.done;
}

function adoptionLines(host: HostPaths, { name, record, envFiles, first, notes }: AdoptionPlan): string[] {
  const paths = servicePaths(host, name);
  const kept = record.kept.map(({ path, kind, why, writable }, at) =>
    row(
      at === 0 ? 'kept' : '',
      `${path}${kind === 'directory' ? '/' : ''}  (${why}${writable || kind === 'link' ? '' : '; read-only'})`,
    ),
  );
  return [
    first === null
      ? `${record.unit} is already adopted as ${name}. This completes or repairs the adoption.`
      : `Adopt ${record.unit} as ${name}`,
    row('code', record.code),
    row('user', record.user),
    row('environment', envFiles.join(', ') || 'no file'),
    ...(first === null
      ? []
      : [row('port', String(first.spec.port ?? 'none')), row('stop', formatDuration(first.spec.stopMs))]),
    ...kept,
    '',
    'Changes',
    ...(first === null
      ? []
      : [`  copy the code (${formatBytes(first.sizeBytes)}) to ${paths.base}, as release ${first.spec.version}`]),
    `  write ${dropInOf(host, record.unit)}`,
    ...indented(formatDropIn(paths, record), 6),
    '  run systemctl daemon-reload, and start the units that watch the service',
    ...noteLines(notes),
    '',
  ];
}

export async function returnUnit(ctx: Context, name: string, options: ConsentOptions): Promise<ExitCode> {
  checkServiceName(name);
  const deps = createDeps(ctx);
  const plan = planReturn(deps.host, name);
  if (plan === null) {
    // An interrupted command may have left files behind.
    if (!options.dryRun) await releaseToHost(deps, name);
    await print(ctx, options, [
      `${name} is not adopted on this host. Adopted here: ${adoptedNames(deps.host).join(', ') || 'nothing'}.`,
    ]);
    if (options.json) await jsonLine(ctx, { service: name, released: false });
    return exit.done;
  }
  const {
    record: { unit, code },
    version,
    changes,
    notes,
  } = plan;
  await print(ctx, options, returnLines(deps.host, name, plan));
  const released = await confirm(ctx, options, `Return ${unit} to the host?`);
  const backup = released ? await releaseToHost(deps, name) : '';
  if (released) await print(ctx, options, [`${unit} belongs to the host again. Nothing was restarted.`]);
  if (backup !== '')
    await print(ctx, options, [`The former files are in ${backup}; delete them when you no longer need them.`]);
  if (options.json) await jsonLine(ctx, { service: name, unit, released, code, version, changes, backup, notes });
  return exit.done;
}

function returnLines(host: HostPaths, name: string, { record, version, changes, notes }: ReturnPlan): string[] {
  const files = changes.filter(({ kind }) => kind !== 'directory');
  return [
    `Return ${record.unit} to the host, with ${name} ${version}`,
    '',
    'Changes',
    ...(changes.some(({ action }) => action !== 'add')
      ? [`  save replaced and removed files in ${backupsOf(host)}`]
      : []),
    ...files.slice(0, changesShown).map(({ action, onHost }) => `  ${action} ${onHost}`),
    ...(files.length > changesShown ? [`  and ${files.length - changesShown} more files (--json lists them)`] : []),
    `  remove ${dropInOf(host, record.unit)}, and run systemctl daemon-reload`,
    `  remove the releases in ${servicePaths(host, name).base}`,
    ...noteLines(notes),
    '',
  ];
}

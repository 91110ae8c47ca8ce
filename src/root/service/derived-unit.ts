/**
 * Writes the units of replicas and runs. A template has only one instance name, so root derives each of them from
 * claudecluster-service@NAME.service: the user, the sandbox, the environment file and an operator's drop-ins are the same.
 * Builds have a template of their own.
 */
import { existsSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { type Disk, namesIn, readTextOrNull, writeTextAtomic } from '../../base/files.ts';
import { ClusterError } from '../../errors.ts';
import { type ServicePaths, servicesSlice, serviceUnit } from '../../systemd/service-paths.ts';
import { type Systemctl, showUnit } from '../../systemd/systemctl.ts';

export interface UnitHost {
  paths: ServicePaths;
  disk: Disk;
  systemctl: Systemctl;
}

/** Matches each assignment to these keys, with its continuation lines. */
export const settings = (keys: string): RegExp => new RegExp(`^[ \\t]*(?:${keys})[ \\t]*=(?:.*\\\\\\n)*.*\\n?`, 'gm');

/** An operator's drop-in cannot change these in a derived unit. */
const identity = 'Description|Type|ExecStart|Restart|Sockets|SyslogIdentifier';
const ofWeb =
  /^(?:#.*|LoadCredential=secrets:.*|SetCredential=secrets:.*|Bind.*\/layers\.web\/.*)\n| ?claudecluster-start@%i\.service/gm;

/** That of `web`. By default, systemd would create a slice for each unit's name and keep it. */
const slice = `Slice=${servicesSlice}`;

export const unitFile = ({ dropIns }: ServicePaths, unit: string): string => join(dirname(dropIns), unit);

/**
 * Returns a function that completes the text of a unit named `claudecluster-…@SERVICE.service`, in which `%i` is the
 * service. Its argument has sections, and sets what is left out: Description, Type, Restart, SyslogIdentifier, the Exec
 * commands, the credential `secrets`, the guard's unit, and the limits and mounts of the release. Throws ClusterError
 * 'service-manager'.
 */
export async function readUnitTemplate(host: UnitHost): Promise<(own: string) => string> {
  const { template, dropIns } = await readUnitFiles(host, serviceUnit(host.paths.name));
  const shared = template.replace(settings(`${identity}|ExecCondition|ExecStop|ExecStopPost`), '').replace(ofWeb, '');
  return (own) => ['[Service]', slice, shared, own, ...dropIns].join('\n');
}

/** The directories in which systemd looks for units, apart from the package's (systemd.unit(5)). */
const otherUnitDirectories = [
  ...['system', 'system.control', 'system.attached'].flatMap((name) => [`etc/systemd/${name}`, `run/systemd/${name}`]),
  ...['transient', 'generator.early', 'generator', 'generator.late'].map((name) => `run/systemd/${name}`),
  'usr/local/lib/systemd/system',
];
const packageUnits = 'usr/lib/systemd/system';
const ownDropIn = ({ dropIns }: ServicePaths): string => join(dropIns, '10-release.conf');

const rootOf = ({ dropIns }: ServicePaths): string => join(dropIns, '../../../..');
const templateOf = (unit: string): string => unit.replace(/@.*\./, '@.');
const packagedFile = (paths: ServicePaths, unit: string): string => join(rootOf(paths), packageUnits, templateOf(unit));

/** The files that an operator has for the unit. Only systemd knows which of those apply. */
export function findOperatorFiles(paths: ServicePaths, unit: string): string[] {
  const root = rootOf(paths);
  const files = [packageUnits, ...otherUnitDirectories]
    .flatMap((dir) => [join(root, dir, templateOf(unit)), join(root, dir, unit)])
    .flatMap((path) => [
      ...(existsSync(path) ? [path] : []),
      ...namesIn(`${path}.d`).map((name) => join(`${path}.d`, name)),
    ]);
  return files.filter((path) => path !== packagedFile(paths, unit) && path !== ownDropIn(paths));
}

/** Returns null if an operator has any file for the unit. */
const readUntouchedTemplate = (paths: ServicePaths, unit: string): string | null =>
  findOperatorFiles(paths, unit).length === 0 ? readTextOrNull(packagedFile(paths, unit)) : null;

export const isUntouched = (paths: ServicePaths, unit: string): boolean => readUntouchedTemplate(paths, unit) !== null;

/** Reads the template of an instance, and an operator's drop-ins for it. Throws ClusterError 'service-manager'. */
export async function readUnitFiles(
  { paths, systemctl }: UnitHost,
  unit: string,
): Promise<{ template: string; dropIns: string[] }> {
  const untouched = readUntouchedTemplate(paths, unit);
  if (untouched) return { template: untouched, dropIns: [] };
  const { FragmentPath, DropInPaths } = await showUnit(systemctl, unit, ['FragmentPath', 'DropInPaths']);
  const template = readTextOrNull(FragmentPath) ?? '';
  if (template === '')
    throw new ClusterError('service-manager', `${unit} is masked or missing`, { next: `systemctl unmask ${unit}` });
  // systemd applies the drop-ins for all services by itself, and the guard's own has the settings of `web`.
  const dropIns = DropInPaths.split(' ')
    .filter((path) => basename(dirname(path)).startsWith(unit.replace(/@.*/, '@')))
    .filter((path) => path !== ownDropIn(paths))
    .map((path) => (readTextOrNull(path) ?? '').replace(settings(identity), ''));
  return { template, dropIns };
}

/** A socket that only the daemon's user can reach. It ends with its service, or else starts it for each connection. */
export function formatSocket(purpose: string, path: string, { untilUnneeded }: { untilUnneeded: boolean }): string {
  return `[Unit]
Description=%i: ${purpose} (claudecluster)
${untilUnneeded ? 'CollectMode=inactive-or-failed\nStopWhenUnneeded=yes\n' : ''}[Socket]
${slice}
ListenStream=${path}
SocketUser=claudecluster
SocketGroup=claudecluster
SocketMode=0600
RemoveOnStop=yes
${untilUnneeded ? '' : 'TriggerLimitIntervalSec=0\n'}`;
}

/** Returns true if it has replaced another text, which systemd reads only at a reload. Throws errno errors. */
export function writeUnit({ paths, disk }: UnitHost, unit: string, text: string): boolean {
  const before = readTextOrNull(unitFile(paths, unit));
  if (before !== text) writeTextAtomic(unitFile(paths, unit), text, disk);
  return before !== null && before !== text;
}

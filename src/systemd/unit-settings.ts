/** Reads the settings and the state of a unit as systemd has loaded them, with all drop-ins and specifiers resolved. */

import { readOrEmpty } from '../base/files.ts';
import { sum } from '../base/sum.ts';
import { readEnvFile } from '../services/env-file.ts';
import type { Systemctl } from './systemctl.ts';

export interface UnitCommand {
  /** Such as ExecStartPre. */
  setting: string;
  path: string;
  /** systemd prints them without quotes, so an argument with spaces becomes several. */
  args: string[];
  flags: string[];
  /** How its latest run ended: 'exited', 'killed' or 'dumped', with the exit code or the number of the signal. */
  code: string;
  status: number;
}

const commandSettings = ['Condition', 'StartPre', 'Start', 'StartPost', 'Reload', 'Stop', 'StopPost'].map(
  (kind) => `Exec${kind}`,
);

const properties = [
  'Id',
  'LoadState',
  'UnitFileState',
  'NeedDaemonReload',
  'FragmentPath',
  'DropInPaths',
  'DefaultDependencies',
  'Type',
  'Restart',
  'TimeoutStopUSec',
  'PIDFile',
  'Wants',
  'TriggeredBy',
  'RefuseManualStart',
  'RefuseManualStop',
  'User',
  'Group',
  'SupplementaryGroups',
  'DynamicUser',
  'AmbientCapabilities',
  'UMask',
  'WorkingDirectory',
  'RootDirectory',
  'RootImage',
  'ReadWritePaths',
  'BindReadOnlyPaths',
  'Environment',
  'StateDirectory',
  'StandardOutput',
  'LogNamespace',
  'ActiveState',
  'SubState',
  'Job',
  'InvocationID',
  'MainPID',
  'ControlGroup',
  'Result',
  'ExecMainCode',
  'ExecMainStatus',
] as const;

export interface UnitSettings extends Record<(typeof properties)[number], string> {
  commands: UnitCommand[];
  /** Without the file that our drop-in adds. */
  envFiles: string[];
}

/** Parses the output of `systemctl show`. A missing property is ''. */
export function parseUnit(text: string): UnitSettings {
  const rows = text.split('\n');
  const all = (name: string): string[] =>
    rows.filter((row) => row.startsWith(`${name}=`)).map((row) => row.slice(name.length + 1));
  const plain = Object.fromEntries(properties.map((name) => [name, all(name).join(' ')]));
  // An argument may have line breaks.
  const listed = text.matchAll(
    /^(Exec\w+)Ex=\{ path=(.*?) ; argv\[\]=(.*?) ; flags=(.*?) ; .*? code=(\S+) ; status=(\d+)/gms,
  );
  const commands = [...listed].map(([, setting = '', path = '', argv = '', flags = '', code = '', status]) => {
    return { setting, path, args: wordsOf(argv).slice(1), flags: wordsOf(flags), code, status: Number(status) };
  });
  const envFiles = all('EnvironmentFiles')
    .map((row) => row.replace(/ \(ignore_errors=\w+\)$/, ''))
    .filter((path) => path !== '' && !path.includes('/claudecluster-secrets/'));
  return { ...(plain as Record<(typeof properties)[number], string>), commands, envFiles };
}

/** Throws ClusterError 'service-manager'. */
export async function readUnit(run: Systemctl, unit: string): Promise<UnitSettings> {
  const names = [...properties, 'EnvironmentFiles', ...commandSettings.map((setting) => `${setting}Ex`)];
  return parseUnit(await run(['show', unit, `--property=${names.join(',')}`]));
}

export const wordsOf = (text: string): string[] => text.split(/\s+/).filter(Boolean);

/** Whether the latest invocation is still starting, running or stopping. */
export const isLive = ({ SubState }: UnitSettings): boolean => !/^(dead|failed|auto-restart|cleaning|$)/.test(SubState);

/** The variables of Environment= and of the environment files. They are data, and must never reach a root process. */
export function variablesOf({ Environment, envFiles }: UnitSettings): Record<string, string> {
  const escapes: Record<string, string> = { n: '\n', t: '\t', r: '\r' };
  const assignments = [...Environment.matchAll(/"((?:[^"\\]|\\.)*)"|\S+/g)]
    .map(([word, quoted]) => quoted?.replace(/\\(.)/g, (_, one: string) => escapes[one] ?? one) ?? word)
    .map((word) => [word.slice(0, word.indexOf('=')), word.slice(word.indexOf('=') + 1)]);
  return Object.assign(Object.fromEntries(assignments), ...envFiles.map((path) => readEnvFile(path).values));
}

const spanMs: Record<string, number> = { us: 0.001, ms: 1, s: 1_000, min: 60_000, h: 3_600_000 };

/** Parses a time such as "1min 30s". A day or more is infinite. */
export function parseSpanMs(text: string): number {
  const parts = wordsOf(text).map((word) => Number.parseFloat(word) * Number(spanMs[word.replace(/^[\d.]+/, '')]));
  return sum(parts) || Number.POSITIVE_INFINITY;
}

export interface Account {
  /** null for a user that systemd allocates, or that does not exist. */
  uid: number | null;
  /** The user's own groups, and those that the unit adds. */
  groups: { gid: number; name: string }[];
}

/** None of them leads to root. */
const harmlessCapabilities = /^cap_(net_\w+|ipc_lock|sys_nice|sys_resource|wake_alarm|block_suspend)$/;
const privilegedGroups = /^(root|sudo|disk|shadow|docker|lxd|incus-admin|claudecluster)$/;

/**
 * Returns why a release would have root's rights in this unit, or ''. Every command counts, because each one gets the
 * release's files and variables.
 */
export function whyRoot(unit: UnitSettings, { uid, groups }: Account): string {
  if (uid === 0) return unit.User === '' ? 'it has no User=' : `it has User=${unit.User}`;
  if (unit.User.startsWith('claudecluster')) return `User=${unit.User} can read the keys of this node`;
  const command = unit.commands.find(({ flags }) => flags.includes('privileged') || flags.includes('no-setuid'));
  if (command !== undefined)
    return `${command.setting}=${command.flags.includes('privileged') ? '+' : '!'}${command.path} runs as root`;
  const other = unit.commands.find(({ setting }) => setting !== 'ExecStart');
  if (other !== undefined && hasPermissionsStartOnly(unit))
    return `with PermissionsStartOnly=, ${other.setting}=${other.path} runs as root`;
  const capability = wordsOf(unit.AmbientCapabilities).find((one) => !harmlessCapabilities.test(one));
  if (capability !== undefined) return `it has the capability ${capability.toUpperCase()}`;
  const group = groups.find(({ name }) => privilegedGroups.test(name));
  return group === undefined ? '' : `its user is in the group ${group.name}`;
}

/** systemd obeys this deprecated setting, but does not show it. */
function hasPermissionsStartOnly({ FragmentPath, DropInPaths }: UnitSettings): boolean {
  const text = [FragmentPath, ...wordsOf(DropInPaths)].map((path) => readOrEmpty(path) ?? '').join('\n');
  const last = [...text.matchAll(/^\s*PermissionsStartOnly\s*=\s*(\S+)/gm)].at(-1)?.[1] ?? '';
  return /^(1|y|yes|t|true|on)$/i.test(last);
}

/** Reads which files a host has that no move copies. It changes nothing there. */
import { dirname, join } from 'node:path/posix';
import { parse } from 'yaml';
import { z } from 'zod';
import { outputOf, type RootShell } from '../setup/root-shell.ts';

export const nodeConfigFile = '/etc/claudecluster/config.yaml';
export const rootKeyFile = '/etc/claudecluster/operator/root.key';
export const statesDir = '/var/lib/private/claudecluster-services';
const backupsDir = '/var/lib/claudecluster/node/data/backups';
export const envFilesDir = join(dirname(nodeConfigFile), 'services');

export interface HostFiles {
  hasRootKey: boolean;
  hasBackup: boolean;
  /** The services whose state directory has data, also removed ones. */
  states: string[];
  /** The SHA-256 of each environment file that sets a variable, by service. */
  envFiles: Record<string, string>;
  /** The node's configuration. Empty if the host is no node. */
  settings: Record<string, unknown>;
}

/** Each line is a kind and its words. The configuration follows the line "config". Caches and a job's output are no data. */
const filesScript = `[ ! -e ${rootKeyFile} ] || echo root-key
for file in ${backupsDir}/*.json; do [ ! -e "$file" ] || { echo backup; break; }; done
for dir in ${statesDir}/*; do
  [ -d "$dir" ] || continue
  found=$(cd "$dir" && find . \\( -path ./.npm -o -path ./.cache -o -path ./.claudecluster-job.json \\) -prune -o -type f -size +0 -print -quit) || found=unreadable
  [ -z "$found" ] || echo "state \${dir##*/}"
done
for file in ${envFilesDir}/*.env; do
  ! grep -qs '^[^#;]*=' "$file" || echo "env $(basename "$file" .env) $(sha256sum < "$file")"
done
echo config
[ ! -e ${nodeConfigFile} ] || cat ${nodeConfigFile}`;

/** Throws ClusterError. */
export async function readHostFiles(shell: RootShell, destination: string): Promise<HostFiles> {
  return parseHostFiles(outputOf(await shell(['sh', '-c', filesScript]), `the survey of ${destination}`));
}

function parseHostFiles(output: string): HostFiles {
  const lines = output.split(/\r?\n/);
  const configAt = lines.indexOf('config');
  const rows = lines.slice(0, configAt).map((text) => text.split(' '));
  const rowsOf = (kind: string): string[][] => rows.filter(([first]) => first === kind);
  const config: unknown = parse(lines.slice(configAt + 1).join('\n'));
  return {
    hasRootKey: rowsOf('root-key').length > 0,
    hasBackup: rowsOf('backup').length > 0,
    states: rowsOf('state').map(([, name = '']) => name),
    envFiles: Object.fromEntries(rowsOf('env').map(([, name, digest]) => [name, digest])),
    settings: z.record(z.string(), z.unknown()).catch({}).parse(config),
  };
}

/** systemd, asked through its own command: state is read as properties, never out of prose. */
import { execFile } from 'node:child_process';
import { ClusterError } from '../../../errors.ts';

/** Runs `systemctl ARGS` and returns its output. Throws ClusterError 'service-manager'. */
export type Systemctl = (args: string[]) => Promise<string>;

/** In ms. systemd responds quickly or not at all. */
const timeoutMs = 10_000;

export const systemctl: Systemctl = (args) =>
  new Promise((resolve, reject) => {
    execFile('systemctl', args, { timeout: timeoutMs, env: { PATH: '/usr/bin:/bin' } }, (error, stdout, stderr) => {
      if (error === null) return resolve(stdout);
      const seen = stderr.trim().split('\n')[0] || error.message;
      reject(new ClusterError('service-manager', `systemctl ${args[0]} failed`, { seen, next: 'see journalctl -xe' }));
    });
  });

/** Returns a unit's properties by name, with '' for a missing one. Throws ClusterError 'service-manager'. */
export async function showUnit<K extends string>(
  run: Systemctl,
  unit: string,
  properties: readonly K[],
): Promise<Record<K, string>> {
  const said = await run(['show', unit, `--property=${properties.join(',')}`]);
  const rows = said.split('\n').map((row) => [row.slice(0, row.indexOf('=')), row.slice(row.indexOf('=') + 1)]);
  const found = Object.fromEntries(rows) as Partial<Record<K, string>>;
  return Object.fromEntries(properties.map((name) => [name, found[name] ?? ''])) as Record<K, string>;
}

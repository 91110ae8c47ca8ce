/**
 * What a release may say of how its daemon is run: `unit.conf` in its tree, lines of `Key=value` below `[Service]`. Read as an
 * enemy's text, for systemd would believe it as root: only what stands here is a key, and what systemd gets is written anew.
 */
import { ClusterError } from '../../../errors.ts';

/** Relative to the release. */
export const unitConfFile = 'unit.conf';

/** The maximum file size, in bytes. */
export const unitConfBytesMax = 4_000;

interface Allowed {
  /** Describes the allowed values. */
  wanted: string;
  holds(value: string): boolean;
}

const between = (min: number, max: number, unit = ''): Allowed => ({
  wanted: `a whole number${unit} from ${min} to ${max}`,
  holds: (value) => /^\d{1,7}$/.test(value) && Number(value) >= min && Number(value) <= max,
});

/** The limit must leave enough memory for the guard and the daemon's start, or a rollback could not run. */
const memory: Allowed = {
  wanted: 'a size of at least 256M, in M or G',
  holds(value) {
    const [, number, unit] = /^(\d{1,6})([MG])$/.exec(value) ?? [];
    return number !== undefined && Number(number) * (unit === 'G' ? 1024 : 1) >= 256;
  },
};

/**
 * This is an allowlist because the guard runs as root with the unit's environment. Too many variables make the loader,
 * the shell, Node.js or OpenSSL load code or write files for a denylist to be safe.
 */
const variable: Allowed = {
  wanted:
    'NAME=value without spaces or quotes, where NAME is RELEASE_…, GOGC, GOMEMLIMIT, GOMAXPROCS, UV_THREADPOOL_SIZE or MALLOC_ARENA_MAX',
  holds: (value) =>
    /^(RELEASE_[A-Z0-9_]{1,60}|GOGC|GOMEMLIMIT|GOMAXPROCS|UV_THREADPOOL_SIZE|MALLOC_ARENA_MAX)=[A-Za-z0-9_.,:/@+=-]{0,200}$/.test(
      value,
    ),
};

const keys = new Map<string, Allowed>([
  ['LimitNOFILE', between(1_024, 1_048_576)],
  ['TasksMax', between(256, 100_000)],
  ['MemoryHigh', memory],
  ['MemoryMax', memory],
  ['CPUWeight', between(10, 10_000)],
  ['IOWeight', between(10, 10_000)],
  // The guard retries a restart for 100 s before it gives up.
  ['TimeoutStopSec', between(5, 60, ' of seconds')],
  // A busy host must not lose several voters at once.
  ['WatchdogSec', between(60, 3_600, ' of seconds')],
  ['Environment', variable],
]);

/** Returns the equivalent drop-in, or '' if there are no settings. Throws ClusterError 'refused', naming the key. */
export function dropInOf(text: string): string {
  const said: string[] = [];
  const names = new Set<string>();
  let section = '';
  for (const [at, raw] of text.split('\n').entries()) {
    const line = raw.trim();
    if (line === '' || line.startsWith('#') || line.startsWith(';')) continue;
    const refuse = (why: string, wanted: string): ClusterError =>
      new ClusterError('refused', `the release's ${unitConfFile} ${why}`, {
        seen: `line ${at + 1}: ${JSON.stringify(line.slice(0, 80))}`,
        wanted,
        next: `remove it from ${unitConfFile} and rebuild the release; for host-specific settings, use \`systemctl edit claudecluster\``,
      });
    if (line.startsWith('[')) {
      if (line !== '[Service]') throw refuse('has a section that is not allowed', '[Service]');
      section = line;
      continue;
    }
    const [, key = '', value = ''] = /^([A-Za-z]{1,40})=(.*)$/.exec(line) ?? [];
    const allowed = keys.get(key);
    if (allowed === undefined) {
      const what = key === '' ? 'has a line that is not a setting' : `sets ${key}, which is not allowed`;
      throw refuse(what, `one of ${[...keys.keys()].join(', ')}`);
    }
    if (section === '') throw refuse(`sets ${key} outside of a section`, '[Service] before it');
    if (!allowed.holds(value)) throw refuse(`sets ${key} to a value that is not allowed`, allowed.wanted);
    const name = key === 'Environment' ? `${key}=${value.slice(0, value.indexOf('='))}` : key;
    if (names.has(name)) throw refuse(`sets ${name} twice`, 'once');
    names.add(name);
    said.push(`${key}=${value}`);
  }
  return said.length === 0 ? '' : `[Service]\n${said.join('\n')}\n`;
}

/** Leads from the commands of Heroku to ours. They are hints and not aliases, because their arguments differ. */

const status = 'to see the processes of a service: claudecluster services show NAME';
const scale = 'to scale, set `count` of a process or `hosts` in claudecluster.yaml, and run: claudecluster deploy';
const resize = 'to limit its memory, set `limits.memory` in claudecluster.yaml, and run: claudecluster deploy';
const slow = 'to see slow queries and locks: claudecluster top NAME';
const psql = 'to open its database: claudecluster run NAME -- psql (for an image, add --outside before --)';

/** A command that is not listed gets the hint of its topic: `pg:backups:url` that of `pg:backups`. */
const hints = new Map(
  Object.entries({
    ps: status,
    'ps:scale': scale,
    'dyno:scale': scale,
    scale,
    'ps:resize': resize,
    'ps:type': resize,
    'ps:restart': 'claudecluster restart NAME',
    'ps:stop': 'claudecluster stop NAME',
    'ps:exec': 'claudecluster run NAME -- COMMAND',
    config:
      'to list the names of its secrets: claudecluster secrets list NAME\nother variables are under `env` in claudecluster.yaml',
    'config:set':
      'to set a secret, with a prompt for its value: claudecluster secrets set NAME KEY\nother variables go under `env` in claudecluster.yaml',
    'config:unset': 'claudecluster secrets remove NAME KEY',
    psql,
    pg: 'claudecluster database --help',
    'pg:psql': psql,
    'pg:outliers': slow,
    'pg:locks': slow,
    'pg:credentials:rotate': 'claudecluster database rotate NAME',
    'pg:backups': 'claudecluster snapshots list NAME',
    'pg:backups:capture': 'claudecluster snapshots save NAME',
    'pg:backups:restore':
      'claudecluster snapshots restore NAME\nor for a dump: claudecluster database import NAME FILE',
  }),
);

/** Returns what to do instead of a command of Heroku, or undefined for any other word. */
export function herokuHint(command: string): string | undefined {
  const topicEnd = command.lastIndexOf(':');
  return hints.get(command) ?? (topicEnd < 0 ? undefined : herokuHint(command.slice(0, topicEnd)));
}

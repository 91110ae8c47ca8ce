/**
 * What a leader may have run on a node by its own certificate: the verbs of an update, as the updaters of all builds since 0.1.0 send
 * them, and no other program (P9). A person's command is no node's business: he has a certificate of his own.
 */
import { ClusterError } from '../../errors.ts';
import { isNodeVerb, type TaskRequest } from './request.ts';

const verbs = ['stage', 'rehearse', 'activate', 'commit', 'rollback', 'verify', 'status'];
/** The allowed options, and whether each takes a value. In particular, `--config` is not allowed. */
const options: Readonly<Record<string, boolean>> = {
  '--json': false,
  '--accept-downtime': false,
  '--from': true,
  '--timeout': true,
  '--update': true,
  '--epoch': true,
  '--trial': true,
  '--health-timeout': true,
  '--boots': true,
  '--incarnation': true,
  '--why': true,
};

/**
 * A node's certificate permits only the node commands of an update, as all releases since 0.1.0 send them (P9).
 * Operators use their own certificates for other commands. Throws ClusterError 'denied' for any other task.
 */
export function needUpdateVerb({ argv, cwd = '', env = {}, stdin }: TaskRequest): void {
  const [, , verb = '', ...words] = argv;
  const isPlain = cwd === '' && Object.keys(env).length === 0 && (stdin?.length ?? 0) === 0;
  if (isNodeVerb(argv) && verbs.includes(verb) && isPlain && areOptions(words)) return;
  throw new ClusterError('denied', 'a node is not allowed to run this command on another node', {
    seen: JSON.stringify(argv.join(' ').slice(0, 200)),
    wanted: `claudecluster node ${verbs.join('|')}, with the options that an update uses`,
    next: 'use an operator certificate',
  });
}

/** One argument may precede the options: a hash, which the node command validates. */
function areOptions(words: readonly string[]): boolean {
  const rest = words[0]?.startsWith('-') === false ? words.slice(1) : [...words];
  for (let word = rest.shift(); word !== undefined; word = rest.shift()) {
    const hasValue = Object.hasOwn(options, word) ? options[word] : undefined;
    if (hasValue === undefined || (hasValue && rest.shift() === undefined)) return false;
  }
  return true;
}

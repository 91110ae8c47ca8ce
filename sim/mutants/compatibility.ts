/**
 * Mutants that break P11: this version writes data that it can read but the previous release cannot. Only a mixed world
 * detects them.
 */
import type { Mutant } from './list.ts';

const storedRecord = 'src/rollout/journal/stored-record.ts';

/** The parts of a running record: the name of the value that is written, and the call that reads it. */
const parts = {
  head: `parse<Rollout | Head>(running, text, "the update's record")`,
  tasks: `parse<NodeTasks>(nodeTasks, text, "a node's task list")`,
};

/** A part of the record goes to the store in another form and comes back from it; both are expressions of `value`. */
function recordForm(
  name: string,
  promise: string,
  part: keyof typeof parts,
  toStore: string,
  fromStore: string,
): Mutant {
  const converted = (expression: string, value: string): string =>
    `JSON.stringify(((value) => ${expression})(${value}))`;
  const read = parts[part];
  return {
    name,
    promise,
    mixed: true,
    changes: [
      { file: storedRecord, old: `JSON.stringify(${part})`, new: converted(toStore, part) },
      { file: storedRecord, old: read, new: read.replace('text', () => converted(fromStore, 'JSON.parse(text)')) },
    ],
  };
}

const tasks = (change: string): string => `value.map(([at, task]) => [at, ${change}])`;

export const compatibility: Mutant[] = [
  recordForm(
    'a new phase is written while a released version may have to lead',
    'liveness',
    'tasks',
    tasks("task.phase === 'trial' ? { ...task, phase: 'proving' } : task"),
    tasks("task.phase === 'proving' ? { ...task, phase: 'trial' } : task"),
  ),
  recordForm(
    'a field of the record has another name',
    'liveness',
    'tasks',
    tasks('{ ...task, durations: undefined, took: task.durations }'),
    tasks('{ ...task, durations: task.durations ?? task.took }'),
  ),
  recordForm(
    'an option is omitted from the record although released versions have no default for it',
    'P4',
    'head',
    '({ ...value, options: { ...value.options, heartbeats: undefined } })',
    '({ ...value, options: { ...value.options, heartbeats: value.options.heartbeats ?? 3 } })',
  ),
  {
    name: 'a node command gets a flag that a released version does not know',
    promise: 'liveness',
    mixed: true,
    changes: [
      {
        file: 'src/cluster/execute.ts',
        old: "if (trialIncarnation !== '') argv.push('--incarnation', trialIncarnation);",
        new: "if (trialIncarnation !== '') argv.push('--incarnation', trialIncarnation, '--calm', '3s');",
      },
      {
        file: 'src/cli/commands/node.ts',
        old: "    .option('--incarnation <id>',",
        new: "    .option('--calm <duration>', 'waits so long first')\n    .option('--incarnation <id>',",
      },
    ],
  },
  {
    name: 'a field of trial.json has another name',
    promise: 'P3',
    mixed: true,
    changes: [
      {
        file: 'src/guard/trial/arm.ts',
        old: 'writeJsonAtomic(paths.trial, trial, disk);',
        new: 'writeJsonAtomic(paths.trial, { ...trial, bootsMax: undefined, starts: trial.bootsMax }, disk);',
      },
      {
        file: 'src/guard/trial/trial-file.ts',
        old: 'const { epoch, startedAtMs, healthTimeoutMs, trialMs, bootsMax } = f;',
        new: 'const { epoch, startedAtMs, healthTimeoutMs, trialMs } = f;\n  const bootsMax = f.bootsMax ?? f.starts;',
      },
    ],
  },
];

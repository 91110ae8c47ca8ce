/**
 * Mutants that break P11: this version writes data that it can read but released versions cannot. Only a mixed world
 * detects them.
 */
import type { Mutant } from './list.ts';

const journalWrite = 'src/rollout/journal/write-queue.ts';

/** The record goes to the store in another form and comes back from it; both are expressions of `value`. */
function recordForm(name: string, promise: string, toStore: string, fromStore: string): Mutant {
  const written = (record: string): string => `JSON.stringify(((value) => ${toStore})(${record}))`;
  const write = (file: string, before: string, record: string, after: string): Mutant['changes'][number] => ({
    file,
    old: `${before}JSON.stringify(${record})${after}`,
    new: `${before}${written(record)}${after}`,
  });
  const reads = [
    `parse<R>(record, text, "the update's record")`,
    `parse<Rollout | Head>(running, text, "the update's record")`,
  ];
  return {
    name,
    promise,
    mixed: true,
    changes: [
      write(journalWrite, '{ put: keys.updateRecord(record.id), value: ', 'record', ' }'),
      write('src/rollout/journal/stored-record.ts', '{ put: keys.update, value: ', 'record', ' };'),
      ...reads.map((read) => ({
        file: 'src/rollout/journal/stored-record.ts',
        old: read,
        new: read
          .replace('text', 'JSON.stringify(((value) => (FROM))(JSON.parse(text)))')
          .replace('FROM', () => fromStore),
      })),
    ],
  };
}

const tasks = (change: string): string =>
  `(value.tasks === undefined ? value : { ...value, tasks: value.tasks.map((task) => (${change})) })`;

export const compatibility: Mutant[] = [
  recordForm(
    'a new phase is written while a released version may have to lead',
    'liveness',
    tasks("task.phase === 'trial' ? { ...task, phase: 'proving' } : task"),
    tasks("task.phase === 'proving' ? { ...task, phase: 'trial' } : task"),
  ),
  recordForm(
    'a field of the record has another name',
    'liveness',
    tasks('{ ...task, durations: undefined, took: task.durations }'),
    tasks('{ ...task, durations: task.durations ?? task.took }'),
  ),
  recordForm(
    'an option is omitted from the record although released versions have no default for it',
    'P4',
    '({ ...value, options: { ...value.options, heartbeats: undefined } })',
    '({ ...value, options: { ...value.options, heartbeats: value.options.heartbeats ?? 3 } })',
  ),
  {
    name: 'a record is written in parts while a released version may have to lead',
    promise: 'liveness',
    mixed: true,
    changes: [
      {
        file: 'src/cluster/journal/journal.ts',
        old: "speaks(record, 'record in parts')",
        new: 'true',
      },
    ],
  },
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

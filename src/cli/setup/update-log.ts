/**
 * Reads the update of a single server, whose user needs its stages but not its leader, voters and epochs.
 *
 * Root runs the package's CLI, and `setup` has installed its own package before, so the JSON lines are this build's. The
 * events in them come from the daemon, which is the older release until its restart. So only their codes are matched.
 */
import { z } from 'zod';
import { orElse } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { createProgressLog } from '../../client/progress-log.ts';
import { errorLines } from '../../client/render/error.ts';
import { reportLines } from '../../client/render/report.ts';
import { type Line, line, paint } from '../../client/render/text.ts';
import { planLines } from '../../client/render/update-plan.ts';
import type { UpdateReport } from '../../client/report.ts';
import type { UpdateEvent } from '../../cluster/update/record.ts';
import type { UpdatePlan } from '../../cluster/update/request.ts';
import { printedError } from './root-shell.ts';

const restarting = 'restarting claudecluster; services keep running';

/** By the kind of a step, or the phase that the node has reached. */
const stageTexts: Partial<Record<string, string>> = {
  // The event of the next step may arrive only after the restart.
  drain: restarting,
  activate: restarting,
  trial: 'healthy; checking that it stays stable',
  committed: 'stable; the update is complete',
  rollback: 'rolling back',
};

export interface UpdateLog {
  /** Takes a line of `update --json` or `updates watch --json`. Returns the stage that begins with it, or null. */
  read(text: string): string | null;
  /** What the command would have printed so far without `--json`. */
  lines: string[];
}

type Printed = { plan?: UpdatePlan; event?: UpdateEvent } & Partial<UpdateReport>;

export function createUpdateLog(): UpdateLog {
  const lines: string[] = [];
  const begun = new Set<string>();
  const lineOf = createProgressLog(null, 0);

  function render(text: string, printed: Printed): Line[] {
    const error = printedError(text);
    if (error !== null) return errorLines(error);
    if (printed.plan) return planLines(printed.plan, { showHash: false });
    if (printed.event) return [line(lineOf(printed.event) ?? '')];
    // The plan has the refusals, and standard error says why the command has stopped watching.
    return printed.updateId && printed.outcome ? reportLines(printed as UpdateReport) : [];
  }

  return {
    lines,
    read(text) {
      const printed = parseOrNull(text, z.looseObject({})) as Printed | null;
      const rows = (printed && orElse(() => render(text, printed), null)) ?? [line(text)];
      lines.push(...rows.map((row) => paint(row, false)).filter((one) => one.trim() !== ''));
      const stage = stageTexts[printed?.event?.phase ?? printed?.event?.step?.kind ?? ''];
      if (stage === undefined || begun.has(stage)) return null;
      begun.add(stage);
      return stage;
    },
  };
}

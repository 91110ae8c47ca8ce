/** The text of `claudecluster jobs`. Pure. */
import type { RunView, ScheduleView } from '../../deploy/service-api.ts';
import { formatDuration } from '../duration.ts';
import { minuteOf, userOf } from '../render/report.ts';
import { type Line, line, table } from '../render/text.ts';
import { runStyle } from './process-words.ts';

export interface ServiceJobs extends ScheduleView {
  service: string;
}

const resultOf = (run: RunView): Line => line(run.times ? `${run.state} ${run.times} times` : run.state, runStyle(run));

const durationOf = ({ startedAt, endedAt }: RunView): string =>
  startedAt && endedAt ? formatDuration(Date.parse(endedAt) - Date.parse(startedAt)) : '-';

const detailsOf = ({ why, by, stoppedBy }: RunView): string =>
  [why, by && `run by ${userOf(by)}`, stoppedBy && `stop requested by ${userOf(stoppedBy)}`].filter(Boolean).join('; ');

export function nextText({ paused, removed, nextAt, stalled }: ScheduleView): string {
  if (removed) return 'removed';
  if (nextAt !== null) return minuteOf(nextAt);
  return paused ? 'paused' : stalled === undefined ? 'service stopped' : 'never';
}

/** With `name`, the runs follow in a table of their own. */
export function jobsLines(schedules: ServiceJobs[], name: string | undefined): Line[] {
  if (schedules.length === 0)
    return [
      line(
        `${name === undefined ? 'No service has' : `${name} has no`} schedules. The manifest lists them under \`schedule\`.`,
      ),
    ];
  const first = <T>(cell: T): T[] => (name === undefined ? [cell] : []);
  const overview = schedules.map((one) => [
    ...first(line(one.service, 'bold')),
    line(one.name, 'bold'),
    line(one.at || '-'),
    line(one.timeZone ?? 'UTC'),
    line(nextText(one), one.nextAt === null ? 'warn' : 'plain'),
    one.runs[0] === undefined ? line('-') : resultOf(one.runs[0]),
    line(one.lastSuccessAt === undefined ? '-' : minuteOf(one.lastSuccessAt)),
  ]);
  const runs = (name === undefined ? [] : schedules.flatMap((one) => one.runs))
    .sort((one, other) => Date.parse(other.dueAt) - Date.parse(one.dueAt))
    .map((run) => [
      line(minuteOf(run.dueAt)),
      line(run.schedule, 'bold'),
      resultOf(run),
      line(run.nodeId ?? '-'),
      line(durationOf(run)),
      line(detailsOf(run)),
    ]);
  return [
    ...table([...first('SERVICE'), 'JOB', 'AT', 'ZONE', 'NEXT', 'LATEST', 'LAST SUCCESS'], overview),
    ...schedules.flatMap((one) =>
      one.stalled === undefined ? [] : [line(`${one.name} is stalled: ${one.stalled}`, 'bad')],
    ),
    ...(runs.length === 0 ? [] : [[], ...table(['DUE', 'JOB', 'RESULT', 'NODE', 'TOOK', 'DETAILS'], runs)]),
  ];
}

export function runLine(service: string, run: RunView): Line {
  const { schedule, state, nodeId, why } = run;
  const job = `${schedule} of ${service}`;
  if (state === 'running') return line(`${job} was started on ${nodeId}. Result: claudecluster jobs ${service}`);
  if (state === 'succeeded') return line(`${job} succeeded on ${nodeId} in ${durationOf(run)}`, 'good');
  return line(`${job} ${state === 'failed' ? 'failed' : `was ${state}`} on ${nodeId}: ${why}`, 'bad');
}

/** What `jobs stop` has achieved for one run. */
export function stopLine(service: string, run: RunView): Line {
  const { schedule, state, nodeId, why } = run;
  const job = `${schedule} of ${service}`;
  if (state === 'running') {
    const next = `The leader repeats the stop until it does. Result: claudecluster jobs ${service}`;
    return line(`${nodeId} has not confirmed the end of ${job}. ${next}`, 'warn');
  }
  if (state === 'succeeded' || state === 'lost') return runLine(service, run);
  if (state === 'failed') return line(`${job} has ended on ${nodeId} after ${durationOf(run)}: ${why}`);
  return line(`${job} was stopped before it started`);
}

/**
 * Keeps the steps of the last day on the disk, and none in memory. A step lasts a minute, and after an hour ten of them
 * become one. Its file is named FROM-TO. The first line has its figures, and each further one a service with its details,
 * so that a reader parses only what it needs. The files may be lost, so they are not synced.
 */
import { renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { makeDir, namesIn, readOrEmpty } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { topLimits } from '../../ports/top.ts';
import {
  type HostFigures,
  hostFiguresSchema,
  type ServiceDetails,
  serviceDetailsSchema,
} from '../../services/messages/top.ts';
import { minuteMs, minutesKept } from '../../services/messages/traffic.ts';
import { sumDetails } from '../../services/top/details.ts';
import { mergeRows, sumFigures } from '../../services/top/sums.ts';

export interface Step {
  figures: HostFigures;
  /** By service. */
  details: Map<string, ServiceDetails>;
}

/** Times are on the wall clock. No method throws, and a damaged file is a gap. */
export interface History {
  add(step: Step): void;
  /** Returns the steps that touch the period, oldest first, with the details of at most `service`. */
  read(fromMs: number, toMs: number, service?: string): Step[];
  /** Merges and deletes old steps. */
  tidy(nowMs: number): void;
}

interface StepFile {
  path: string;
  fromMs: number;
  toMs: number;
}

const longStepMs = 10 * minuteMs;
/** A step ends a moment after its minute, so a period that begins with the next minute must not include it. */
const lateMs = 1_000;

export function createHistory(dir: string, warn: (thrown: unknown) => void): History {
  /** A full disk is an incident too, so the latest steps wait in memory until it has room. */
  let unsaved: Step[] = [];

  const list = (): StepFile[] =>
    namesIn(dir)
      .flatMap((name) => {
        const [, from, to] = /^(\d+)-(\d+)$/.exec(name) ?? [];
        return from === undefined ? [] : { path: join(dir, name), fromMs: Number(from), toMs: Number(to) };
      })
      .sort((one, other) => one.fromMs - other.fromMs);

  /** After a crash in between, the replaced steps are lost, and none counts twice. */
  const write = ({ figures, details }: Step, replaced: StepFile[] = []): void => {
    const lines = [...details].map(([service, one]) => `${service} ${JSON.stringify(one)}`);
    makeDir(dir);
    writeFileSync(join(dir, 'new'), [JSON.stringify(figures), ...lines].join('\n'), { mode: 0o600 });
    for (const { path } of replaced) rmSync(path, { force: true });
    renameSync(join(dir, 'new'), join(dir, `${figures.fromMs}-${figures.toMs}`));
  };

  const merge = (files: StepFile[]): void => {
    const step = sumSteps(readSteps(files, () => true));
    if (step !== null) write(step, files);
  };

  return {
    add(step) {
      unsaved = [...unsaved, step].slice(-minutesKept);
      try {
        for (let next = unsaved[0]; next !== undefined; next = unsaved[0]) {
          write(next);
          unsaved.shift();
        }
      } catch (thrown) {
        warn(thrown);
      }
    },
    read(fromMs, toMs, service) {
      const touches = (step: Omit<StepFile, 'path'>): boolean =>
        step.toMs > fromMs + lateMs && step.fromMs < toMs - lateMs;
      const stored = readSteps(list().filter(touches), (name) => name === service);
      return [...stored, ...unsaved.filter(({ figures }) => touches(figures))];
    },
    tidy(nowMs) {
      // The clock may have been set back.
      const isKept = ({ toMs }: StepFile): boolean => Math.abs(nowMs - toMs) <= topLimits.keptMs;
      const endOfLongStep = ({ fromMs, toMs }: StepFile): number =>
        Math.ceil((fromMs + toMs) / 2 / longStepMs) * longStepMs;
      try {
        const files = list();
        for (const { path } of files.filter((file) => !isKept(file))) rmSync(path, { force: true });
        for (const [endMs, same] of Map.groupBy(files.filter(isKept), endOfLongStep))
          if (same.length > 1 && nowMs - endMs >= minutesKept * minuteMs) merge(same);
      } catch (thrown) {
        warn(thrown);
      }
    },
  };
}

function readSteps(files: StepFile[], isWanted: (service: string) => boolean): Step[] {
  const steps: Step[] = [];
  for (const { path } of files) {
    const [first, ...lines] = (readOrEmpty(path) ?? '').split('\n');
    const figures = parseOrNull(first, hostFiguresSchema);
    const details = lines.flatMap((line) => {
      const service = line.slice(0, line.indexOf(' '));
      const one = isWanted(service) ? parseOrNull(line.slice(service.length), serviceDetailsSchema) : null;
      return one === null ? [] : [[service, one] as const];
    });
    if (figures !== null) steps.push({ figures, details: new Map(details) });
  }
  return steps;
}

function sumSteps(steps: Step[]): Step | null {
  const figures = sumFigures(steps.map((step) => step.figures));
  const details = mergeRows(
    steps.flatMap((step) => [...step.details]),
    ([service]) => service,
    (same, [service]) => [service, sumDetails(same.map(([, one]) => one))] as const,
  );
  return figures && { figures, details: new Map(details) };
}

/** Renders how far a long step has come: as a sentence for a log, and as a bar for a terminal. */
import { sumBy } from '../../base/sum.ts';
import type { Progress } from '../../ports/transfer.ts';
import { formatBytes } from '../duration.ts';
import { wholeSeconds } from '../live-view.ts';
import { clean, type Line, span } from './text.ts';

export interface Reading {
  /** Such as "uploading". */
  verb: string;
  /** Completes the verb, such as "to n1". It may be empty. */
  subject: string;
  /** null while no figures are known. */
  progress: Progress | null;
  /** Over the last few seconds. null if it is not known, or if all bytes are done. */
  bytesPerS: number | null;
  /** What happens after the last byte; '' before that. */
  afterwards: string;
  elapsedMs: number;
}

/** `toLocaleString` would load the locale data. */
const countText = (count: number): string => String(count).replace(/\B(?=(\d{3})+$)/g, ',');

/** A part is '' if it is not known. */
function figuresOf({ progress, bytesPerS }: Reading, of: string): Record<'files' | 'bytes' | 'rate', string> {
  const { files = 0, filesTotal = 0, bytes = 0, bytesTotal = 0 } = progress ?? {};
  const share = (done: number, total: number, text: (count: number) => string): string =>
    total === 0 || done >= total ? text(done) : `${text(done)}${of}${text(total)}`;
  const unit = Math.max(files, filesTotal) === 1 ? 'file' : 'files';
  return {
    files: files + filesTotal === 0 ? '' : `${share(files, filesTotal, countText)} ${unit}`,
    bytes: bytes + bytesTotal === 0 ? '' : share(bytes, bytesTotal, formatBytes),
    rate: bytesPerS === null || bytes + bytesTotal === 0 ? '' : `${formatBytes(Math.round(bytesPerS))}/s`,
  };
}

/** "uploading to n1: 4,210 of 9,400 files, 41.0 MB of 94.0 MB, 4.1 MB/s (10s)" */
export function readingText(reading: Reading): string {
  const { verb, subject, afterwards, elapsedMs } = reading;
  const { files, bytes, rate } = figuresOf(reading, ' of ');
  const figures = [files, bytes, rate, afterwards].filter(Boolean).join(', ');
  return clean(`${`${verb} ${subject}`.trim()}${figures && `: ${figures}`} (${wholeSeconds(elapsedMs)})`);
}

function barOf({ files, filesTotal, bytes, bytesTotal }: Progress, columns: number): Line {
  if (filesTotal + bytesTotal === 0) return [];
  const share = Math.min(1, bytesTotal > 0 ? bytes / bytesTotal : files / filesTotal);
  if (columns < 40) return [span(` ${Math.floor(100 * share)}%`)];
  const cells = columns < 100 ? 10 : 20;
  const full = Math.floor(cells * share);
  return [span('  '), span('█'.repeat(full), 'good'), span('░'.repeat(cells - full), 'dim')];
}

/** A narrow terminal gets fewer figures, and a percentage instead of the bar. */
export function readingLine(reading: Reading, columns: number): Line {
  const { verb, subject, progress, afterwards, elapsedMs } = reading;
  const { files, bytes, rate } = figuresOf(reading, '/');
  const time = wholeSeconds(elapsedMs);
  const bar = progress === null ? [] : barOf(progress, columns);
  let room = columns - 1 - verb.length - sumBy(bar, ({ text }) => text.length);
  const byImportance =
    bar.length === 0 ? [time, files, bytes, subject] : [afterwards, bytes, rate, files, subject, time];
  const shown = byImportance.filter((text) => {
    if (text !== '') room -= text.length + 2;
    return text !== '' && room >= 0;
  });
  const parts = [files, bytes, rate, afterwards, time].filter((text) => shown.includes(text));
  return [
    span(verb, 'bold'),
    span(shown.includes(subject) ? ` ${subject}` : ''),
    ...bar,
    ...parts.map((text) => span(`  ${text}`, text === time ? 'dim' : 'plain')),
  ];
}

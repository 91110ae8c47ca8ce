/** Proposes `stop` and `stopSignal` from the settings of another platform. */
import { specRanges } from '../../../release/service-spec.ts';
import { stopSignal as signalField } from '../../manifest/manifest-values.ts';
import type { Section } from '../proposal-yaml.ts';
import { durationMsOf, type Statement } from './image-statement.ts';

function signalSection({ file, stop }: Statement): Section {
  const stopSignal = signalField.read(stop.signal, { path: [], problems: [] });
  const note = `The proposal leaves out the stop signal of ${file}, because \`stopSignal\` does not allow it.`;
  return { fields: { stopSignal }, notes: stopSignal === undefined ? [note] : [] };
}

function timeoutSection({ file, stop: { timeout = '' } }: Statement): Section {
  if (!/^(0|(\d+(\.\d+)?(ms|s|m|h))+)$/.test(timeout))
    return {
      fields: {},
      notes: [`The proposal cannot read how long ${file} waits for a stop. Write that as \`stop\`.`],
    };
  const statedMs = durationMsOf(timeout);
  const stopMs = Math.min(statedMs, specRanges.stopMs[1]);
  const note = `${file} waits longer for a stop than the hour that \`stop\` allows.`;
  return { fields: { stop: `${Math.max(1, Math.ceil(stopMs / 1_000))}s` }, notes: statedMs > stopMs ? [note] : [] };
}

export function findImageStop(statements: Statement[]): Section {
  const withSignal = statements.find(({ stop }) => stop.signal);
  const withTimeout = statements.find(({ stop }) => stop.timeout);
  const signal = withSignal && signalSection(withSignal);
  const timeout = withTimeout && timeoutSection(withTimeout);
  return {
    fields: { ...timeout?.fields, ...signal?.fields },
    notes: [...(timeout?.notes ?? []), ...(signal?.notes ?? [])],
  };
}

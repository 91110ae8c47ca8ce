/**
 * What the format of a release's service.json means for its processes. 0.4.0 wrote format 1. The file is hashed, so a
 * stored release keeps its format and its behaviour. Builtins only.
 */
import type { ServiceSpec, StopSignal } from '../ports/services.ts';

export interface FormatRules {
  /** A reference in a script has its value also where a shell expands nothing, as in single quotes. */
  expandsInQuotes: boolean;
  /** Python keeps its bytecode in the state directory. Otherwise it writes none. */
  cachesBytecode: boolean;
  /** An HTTP check sends the headers that the proxy would send. */
  checksAsProxy: boolean;
  /** The signal that the main process gets before the others get SIGTERM. Undefined if all get it at once. */
  firstSignal: StopSignal | undefined;
}

export function rulesOf({ v, stopSignal = 'SIGTERM' }: Pick<ServiceSpec, 'v' | 'stopSignal'>): FormatRules {
  if (v === 1) return { expandsInQuotes: true, cachesBytecode: false, checksAsProxy: false, firstSignal: undefined };
  return { expandsInQuotes: false, cachesBytecode: true, checksAsProxy: true, firstSignal: stopSignal };
}

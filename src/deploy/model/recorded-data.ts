/**
 * What a definition says about the `data` of a release. Leaders before 0.6.0 recorded nothing, and 0.6.0 recorded no
 * paths. Only a host can tell the rest, and record-data-hosts.ts asks one. Pure.
 */
import type { ReleaseSettings } from '../../ports/deployment.ts';
import { type Definition, findRelease } from './definition.ts';

/** Of the committed release. A service without one has none. */
export function currentData(definition: Definition | null): 'some' | 'none' | 'unknown' {
  if (definition?.current == null) return 'none';
  const hasData = findRelease(definition, definition.current)?.settings.hasData;
  if (hasData === undefined) return 'unknown';
  return hasData ? 'some' : 'none';
}

/** Whether `data` lists all paths of the release. */
export const knowsDataPaths = ({ hasData, data }: ReleaseSettings): boolean => hasData === false || data !== undefined;

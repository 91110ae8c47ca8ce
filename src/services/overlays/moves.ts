/** Finds the directories of overlays that a new path of `data` takes over. */
import { isWithin } from '../../base/paths.ts';
import { webProcess } from '../../ports/services.ts';
import { type KeptPath, keptPathsOf, listKept } from './kept-paths.ts';
import { isThrownAway, listOverlays, type Overlay } from './store.ts';
import { surveyOverlay } from './survey.ts';

/** `place` is in the overlay with this id, and `path` is in the next release's `data`. */
export type OverlayMove = KeptPath & { overlay: string };

/**
 * The running release may write until it stops, so its overlays count even without data. The first source of a path
 * wins a conflict, so those with data come first, and `web` before the others. Throws errno errors.
 */
export function findOverlayMoves(base: string, from: string, to: string): OverlayMove[] {
  if (from === to) return [];
  const all = listOverlays(base).filter((one) => one.release !== to && !isThrownAway(one));
  const isLatest = ({ owner, start }: Overlay): boolean =>
    !all.some((one) => one.release === from && one.owner === owner && one.start.startedMs > start.startedMs);
  const ranked = all.flatMap((overlay) => {
    const { id, release, owner, start, fate } = overlay;
    if (fate.isGivenUp && release !== from) return [];
    const mounted = keptPathsOf(base, release, start.workdir);
    const added = listKept(base, to, 'data', start.workdir).filter(
      ({ place }) => !mounted.some((dir) => isWithin(place, dir)),
    );
    const data = added.length === 0 ? [] : surveyOverlay(base, overlay).data;
    return added.flatMap((kept) => {
      const hasData = data.some(({ path }) => isWithin(path, kept.place));
      const rank = (hasData ? 0 : 4) + (release === from ? 0 : 2) + (owner === webProcess ? 0 : 1);
      return hasData || (release === from && isLatest(overlay)) ? { move: { ...kept, overlay: id }, rank } : [];
    });
  });
  return ranked.sort((one, other) => one.rank - other.rank).map(({ move }) => move);
}

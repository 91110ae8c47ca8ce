/** Finds the word that a typing error probably stands for. */
import leven from 'leven';

/** Returns the closest known key within two edits, or null. */
export function nearest(key: string, known: string[]): string | null {
  const plain = (text: string): string => text.toLowerCase().replaceAll(/[-_]/g, '');
  const [best] = known
    .map((name) => ({ name, away: leven(plain(key), plain(name)) }))
    .filter(({ name, away }) => away <= Math.min(2, Math.floor(name.length / 3)))
    .toSorted((one, other) => one.away - other.away);
  return best?.name ?? null;
}

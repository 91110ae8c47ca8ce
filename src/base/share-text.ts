/** Words a part of a whole, whose noun must fit a total of one too. */

/** "2 of 3 voters", or "0 of 1 voter". The two forms may include a verb. */
export const shareText = (part: number, total: number, singular: string, plural = `${singular}s`): string =>
  `${part} of ${total} ${total === 1 ? singular : plural}`;

/**
 * The event stream of a page is at this path, followed by the page's own. After an update a tab may be older than its
 * voter. Raise the number when an older script cannot render the messages; such a tab then reloads.
 */
export const livePath = '/live/3';

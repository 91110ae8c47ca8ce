/** The size limits of the store, so that they can be checked in advance. */

/** etcd's default quota. It is set explicitly for managed members, because a full store stops updates. */
export const quotaBytes = 2 * 1024 * 1024 * 1024;

/** etcd's default request limit. The record of a finished update is one value and must fit. */
export const requestBytes = 1.5 * 1024 * 1024;

/** The usage at which an operator must act. A full store accepts no writes, and therefore no updates. */
const alarmAt = 0.8;

export function isNearlyFull(store: { bytes: number; quotaBytes: number } | undefined): boolean {
  return store !== undefined && store.bytes >= alarmAt * store.quotaBytes;
}

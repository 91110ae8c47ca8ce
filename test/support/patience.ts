/**
 * The multiplier for test timeouts. CI machines may be slower and run several jobs at once. A longer timeout does not
 * slow down a passing test.
 */
export const patience = process.env.CI === 'true' ? 2 : 1;

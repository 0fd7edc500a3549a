// The time zone of the console: UTC, like the nodes' logs, unless the user has chosen that of the browser.

const SETTING = "zone";
const MINUTE_MS = 60_000;
/** A date, and perhaps a time of day, without a zone. */
const WITHOUT_ZONE = /^(\d{4}-\d\d-\d\d)(?:[T ](\d\d:[\d:.]+))?$/;

export const isLocal = () => localStorage.getItem(SETTING) === "local";
export const switchZone = () => localStorage.setItem(SETTING, isLocal() ? "" : "local");
export const zoneName = () => (isLocal() ? "local" : "UTC");

/** Returns how far the clocks of the zone are ahead of UTC at a moment. @param {number} timestamp */
export const aheadMs = (timestamp) => (isLocal() ? -new Date(timestamp).getTimezoneOffset() * MINUTE_MS : 0);

/**
 * Adds the zone to a local time that was typed, so that the node, a link and a command all mean the same moment.
 * @param {string} typed
 */
export function withZone(typed) {
  const [, day, timeOfDay = "00:00"] = WITHOUT_ZONE.exec(typed.trim()) ?? [];
  const moment = Date.parse(`${day}T${timeOfDay}`);
  if (!day || !isLocal() || Number.isNaN(moment)) return typed.trim();
  const ahead = aheadMs(moment);
  return `${day}T${timeOfDay}${ahead < 0 ? "-" : "+"}${new Date(Math.abs(ahead)).toJSON().slice(11, 16)}`;
}

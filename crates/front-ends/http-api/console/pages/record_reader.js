// Reads, searches or follows a topic, one request after the other. The node keeps no state for this, so stopping costs
// nothing, and after an outage the cursor continues without a gap.

import * as api from "../api.js";

/** A reader stops after this many records, until the user asks for more. */
const PAGE_RECORDS = 100;
/** Beyond these, the records that were read first are dropped. */
const KEPT_RECORDS_MAX = 2000;
const KEPT_CHARACTERS_MAX = 32 << 20;
const LIVE_RECORDS_MAX = 500;
const LIVE_WAIT_MS = 5000;
/** Collects the records of a busy topic, so that the page is not drawn for each one. */
const LIVE_PAUSE_MS = 250;
const RETRY_PAUSE_MS = 1000;

/** @typedef {"newest" | "forward" | "live"} Mode */

export class RecordReader {
  /** In the order in which they were read. @type {Api.HttpRecord[]} */
  records = [];
  scanned = 0;
  remaining = 0;
  heldBack = 0;
  dropped = 0;
  isAtEnd = false;
  problem = "";
  /** Why a search may have missed records, on any page so far. */
  decodeWarning = "";
  /** @type {AbortController | undefined} */
  running;
  #cursor = "";
  #characters = 0;

  /**
   * @param {string} topic @param {import("../location.js").Query} query @param {Mode} mode
   * @param {(reader: RecordReader) => void} changed - Draws the new state.
   */
  constructor(topic, query, mode, changed) {
    this.topic = topic;
    this.query = query;
    this.mode = mode;
    this.usesIndex = Boolean(query.only_key);
    this.changed = () => changed(this);
  }

  async start() {
    this.running = new AbortController();
    const { signal } = this.running;
    const isLive = this.mode === "live";
    let wanted = isLive ? Infinity : PAGE_RECORDS;
    while (!signal.aborted) {
      this.changed();
      try {
        // The first request does not wait, so that a cursor marks the start at once.
        const wait_ms = isLive && this.#cursor ? LIVE_WAIT_MS : 0;
        // The cursor names the partitions, and both together might not fit into the head of a request.
        const position = this.#cursor ? { cursor: this.#cursor, partitions: undefined } : {};
        const query = { ...this.query, ...position, limit: Math.min(wanted, LIVE_RECORDS_MAX), wait_ms };
        const page = await api.records(this.topic, query, signal);
        if (signal.aborted) return;
        this.#add(page);
        wanted -= page.records.length;
        const hasEnough = wanted <= 0 || this.#characters > KEPT_CHARACTERS_MAX;
        if (isLive) await this.#pause(LIVE_PAUSE_MS);
        else if (hasEnough || page.is_at_end) return this.stop();
      } catch (error) {
        const { message, isTransient } = api.asFailure(error);
        if (signal.aborted) return;
        this.problem = message;
        if (!isTransient) return this.stop();
        await this.#pause(RETRY_PAUSE_MS);
      }
    }
  }

  stop() {
    this.running?.abort();
    this.running = undefined;
    this.changed();
  }

  /** @param {Api.RecordPage} page */
  #add(page) {
    const room = (this.mode === "live" ? LIVE_RECORDS_MAX : KEPT_RECORDS_MAX) - page.records.length;
    while (page.records.length && (this.records.length > room || this.#characters > KEPT_CHARACTERS_MAX)) {
      this.#characters -= JSON.stringify(this.records.shift()).length;
      this.dropped += 1;
    }
    for (const record of page.records) {
      this.records.push(record);
      this.#characters += JSON.stringify(record).length;
    }
    this.#cursor = page.cursor;
    this.isAtEnd = page.is_at_end;
    this.problem = page.errors[0]?.message ?? "";
    this.decodeWarning ||= page.decode_warning ?? "";
    this.scanned += Number(page.scanned);
    this.remaining = Number(page.remaining);
    this.heldBack = Number(page.held_back);
  }

  /** @param {number} ms */
  #pause(ms) {
    this.changed();
    return new Promise((resolve) => setTimeout(resolve, ms));
  }
}

// @ts-check
/** Map from peer id to the view of a participant, such as a tile or a list row. A view is reused until its participant leaves. */

/** @typedef {import("./palaver-call-state.js").Participant} Participant */

/** @template {{element: HTMLElement, remove?: () => void}} View @extends {Map<string, View>} */
export class Views extends Map {
  /** @param {HTMLElement} place @param {(who: Participant) => View} make */
  constructor(place, make) {
    super();
    this.place = place;
    this.make = make;
  }

  /** @param {Participant[]} people @param {(view: View, who: Participant) => void} draw */
  draw(people, draw) {
    const peers = new Set(people.map(({ peer }) => peer));
    for (const [peer, view] of this) {
      if (peers.has(peer)) continue;
      this.delete(peer);
      view.remove?.();
      view.element.remove();
    }
    for (const who of people) {
      const view = this.get(who.peer) ?? this.make(who);
      if (!this.has(who.peer)) this.place.append(view.element);
      this.set(who.peer, view);
      draw(view, who);
    }
  }
}

//! The bitrate allocator, which divides the bandwidth of one receiver among the videos that the receiver wants.
//!
//! Each video has quality steps: the lowest simulcast layer at rising frame rates, then the higher layers. All videos first get their
//! lowest layer, at a reduced frame rate if necessary. The remaining bandwidth goes to higher layers, in the order of the videos' rank.

use crate::bandwidth::BitrateBudget;

/// Factor of spare bandwidth that a step up needs, because the bitrate of a layer varies from second to second.
const HEADROOM: f64 = 1.15;
/// Tolerance in bits per second for rounding errors in sums of the same bitrates.
const ROUNDING: f64 = 1.0;

/// One video that a receiver wants.
#[derive(Clone, Debug)]
pub(crate) struct VideoDemand {
    /// Rank of the video. Higher ranks get higher layers first.
    pub(crate) rank: u16,
    /// Bitrate of each quality that the video offers, in bits per second and ascending order. The list is never empty.
    pub(crate) steps: Vec<f64>,
    /// Number of leading `steps` that are the lowest simulcast layer at rising frame rates, at least one.
    pub(crate) lowest_layer_steps: usize,
    /// Quality that the receiver gets at present, as a position in `steps` from 1. 0 means no video.
    pub(crate) present: usize,
}

/// Chosen quality of each video, and the total bitrate that the next better choice would need.
#[derive(Debug, PartialEq)]
pub(crate) struct Allocation {
    pub(crate) counts: Vec<usize>,
    pub(crate) next: Option<f64>,
}

/// Divide the bitrate budget among the videos. The video with the highest rank gets its lowest quality even beyond the budget, as does each
/// video whose lowest quality needs at most an equal share: the pacer serves videos round-robin, so none can starve another.
pub(crate) fn allocate(budget: BitrateBudget, demands: &[VideoDemand]) -> Allocation {
    let mut order: Vec<usize> = (0..demands.len()).collect();
    order.sort_by_key(|&index| std::cmp::Reverse(demands[index].rank)); // stable sort: videos of the same rank keep their order
    let (mut counts, mut total, mut next) = (vec![0; demands.len()], 0.0, None);
    let equal_share = budget.rate / demands.len() as f64;
    let mut try_step_up = |index: usize, is_first: bool| {
        let (demand, count) = (&demands[index], counts[index]);
        let Some(&step) = demand.steps.get(count) else { return };
        let new_total = total + step - if count > 0 { demand.steps[count - 1] } else { 0.0 };
        let fits = if count < demand.present {
            new_total <= budget.rate + ROUNDING
        } else {
            (count == 0 || budget.may_rise) && new_total * HEADROOM <= budget.rate
        };
        // Without headroom, a video whose bitrate is near its share would resume and pause with each measurement.
        let is_modest = count == 0 && step * if demand.present == 0 { HEADROOM } else { 1.0 } <= equal_share;
        if fits || is_modest || is_first {
            (counts[index], total) = (count + 1, new_total);
        } else {
            next = next.or(Some(new_total));
        }
    };
    let lowest_layer_steps = demands.iter().map(|demand| demand.lowest_layer_steps).max().unwrap_or(0);
    for step in 0..lowest_layer_steps {
        for &index in order.iter().filter(|&&index| step < demands[index].lowest_layer_steps) {
            try_step_up(index, step == 0 && index == order[0]);
        }
    }
    // Videos of the same rank rise together, layer by layer.
    for same_rank in order.chunk_by(|&a, &b| demands[a].rank == demands[b].rank) {
        let max_steps = same_rank.iter().map(|&index| demands[index].steps.len()).max().unwrap_or(0);
        for _ in 1..max_steps {
            same_rank.iter().for_each(|&index| try_step_up(index, false));
        }
    }
    Allocation { counts, next }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn demand(rank: u16, present: usize) -> VideoDemand {
        VideoDemand { rank, steps: vec![150e3, 500e3, 1700e3], lowest_layer_steps: 1, present }
    }

    fn counts(rate: f64, may_rise: bool, demands: &[VideoDemand]) -> Vec<usize> {
        allocate(BitrateBudget { rate, may_rise }, demands).counts
    }

    #[test]
    fn bitrate_allocator_gives_every_video_its_lowest_layer_before_any_gets_a_higher_one() {
        let people = [demand(128, 0), demand(128, 0), demand(192, 0)];
        assert_eq!(counts(550e3, true, &people), [1, 1, 1]);
        assert_eq!(counts(1e6, true, &people), [1, 1, 2], "then the one that matters most");
        assert_eq!(counts(1.6e6, true, &people), [2, 1, 2]);
        assert_eq!(counts(9e6, true, &people), [3, 3, 3]);
    }

    #[test]
    fn low_priority_videos_are_paused_on_low_bandwidth_but_never_all() {
        assert_eq!(counts(200e3, true, &[demand(1, 1), demand(2, 1)]), [0, 1]);
        assert_eq!(counts(50e3, true, &[demand(1, 1)]), [1]);
        let camera = VideoDemand { rank: 1, steps: vec![60e3], lowest_layer_steps: 1, present: 1 };
        assert_eq!(counts(150e3, true, &[camera, demand(2, 1)]), [1, 1], "nor one that takes its share");
        assert_eq!(counts(290e3, false, &[demand(1, 0), demand(2, 1)]), [0, 1]);
        assert_eq!(counts(350e3, false, &[demand(1, 0), demand(2, 1)]), [1, 1], "and it comes back at once");
    }

    #[test]
    fn bitrate_allocator_keeps_a_layer_while_it_fits_and_upgrades_only_with_headroom() {
        assert_eq!(counts(500e3, true, &[demand(1, 2)]), [2]);
        assert_eq!(counts(510e3, true, &[demand(1, 1)]), [1]);
        assert_eq!(counts(600e3, true, &[demand(1, 1)]), [2]);
        assert_eq!(counts(600e3, false, &[demand(1, 1)]), [1]);
        assert_eq!(counts(499e3, true, &[demand(1, 2)]), [1]);
    }

    #[test]
    fn bitrate_allocator_reports_the_bitrate_needed_to_upgrade_the_video_with_the_highest_priority() {
        let allocation = allocate(BitrateBudget { rate: 700e3, may_rise: true }, &[demand(1, 1), demand(2, 2)]);
        assert_eq!(allocation, Allocation { counts: vec![1, 2], next: Some(1850e3) });
    }

    #[test]
    fn every_video_gets_a_low_frame_rate_before_any_gets_the_full_rate() {
        let camera =
            |rank| VideoDemand { rank, steps: vec![60e3, 90e3, 150e3, 500e3], lowest_layer_steps: 3, present: 0 };
        let people = [camera(1), camera(2), camera(3)];
        assert_eq!(counts(210e3, true, &people), [1, 1, 1]);
        assert_eq!(counts(250e3, true, &people), [1, 1, 2], "then the one that matters most");
        assert_eq!(counts(320e3, true, &people), [2, 2, 2]);
        assert_eq!(counts(520e3, true, &people), [3, 3, 3]);
        assert_eq!(counts(1e6, true, &people), [3, 3, 4]);
    }
}

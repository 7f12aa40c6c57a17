//! Finds the cases in which keepalived and Hearth would choose different nodes. keepalived adds the weights of the
//! checks to a node's priority, whereas Hearth counts failing `prefers::` checks. Only the two nodes with the highest
//! priorities are compared.

/// The maximum number of weighted checks whose failure combinations are compared.
const MAX_COMPARED_CHECKS: usize = 8;

/// The priorities of the first and the second node, and the weights of the checks.
pub(super) struct WeightComparison<'a> {
    pub(super) priorities: [i32; 2],
    pub(super) weights: &'a [i32],
}

impl WeightComparison<'_> {
    /// Returns true if the failure of a single check with this weight makes keepalived move the group. The weight must
    /// exceed the difference of the priorities, because a tie does not cause a move.
    pub(super) fn causes_failover(&self, weight: i32) -> bool {
        weight.abs() > self.priorities[0] - self.priorities[1]
    }

    /// Returns the node that keepalived chooses. Bit `n` of a node's mask is set if check `n` fails there.
    fn keepalived_choice(&self, failing: [usize; 2], owner: usize) -> usize {
        let priority = |node: usize| {
            // A negative weight applies while its check fails, and a positive one while it passes.
            let applies = |(index, weight): &(usize, &i32)| (failing[node] >> index & 1 == 1) == (**weight < 0);
            let sum: i32 = self.weights.iter().enumerate().filter(applies).map(|(_, weight)| weight).sum();
            (self.priorities[node] + sum).clamp(1, 254)
        };
        if priority(1 - owner) > priority(owner) { 1 - owner } else { owner }
    }

    /// Returns the node that Hearth chooses. Bit `n` of a node's mask in `failing` is set if check `n` fails on that
    /// node.
    fn hearth_choice(&self, failing: [usize; 2], owner: usize) -> usize {
        let failures = |node: usize| {
            let checks = self.weights.iter().enumerate();
            checks.filter(|(index, weight)| self.causes_failover(**weight) && failing[node] >> index & 1 == 1).count()
        };
        match failures(0).cmp(&failures(1)) {
            std::cmp::Ordering::Equal if self.priorities[0] == self.priorities[1] => owner,
            std::cmp::Ordering::Greater => 1,
            _ => 0,
        }
    }

    /// Returns the smallest set of failures for which keepalived and Hearth choose different nodes, and keepalived's
    /// choice.
    pub(super) fn find_disagreement(&self) -> Option<([usize; 2], usize)> {
        let masks = 0..1_usize << self.weights.len().min(MAX_COMPARED_CHECKS);
        let cases = masks.clone().flat_map(|first| masks.clone().map(move |second| [first, second]));
        let differs = |failing: [usize; 2]| {
            // The first node is the owner until a check fails.
            let choice = self.keepalived_choice(failing, 0);
            (choice != self.hearth_choice(failing, 0)).then_some((failing, choice))
        };
        cases.filter_map(differs).min_by_key(|(failing, _)| failing[0].count_ones() + failing[1].count_ones())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_weight_always_agrees_and_unequal_weights_are_detected() {
        for (first, weight) in [(101, 2), (101, -2), (101, -1), (150, 20), (150, -60), (100, 1)] {
            assert_eq!(
                WeightComparison { priorities: [first, 100], weights: &[weight] }.find_disagreement(),
                None,
                "{first} {weight}"
            );
        }

        assert_eq!(WeightComparison { priorities: [101, 100], weights: &[2, 2] }.find_disagreement(), None);
        let together = WeightComparison { priorities: [110, 100], weights: &[-6, -6] };
        assert_eq!(together.find_disagreement(), Some(([0b11, 0], 1)));
        let unequal = WeightComparison { priorities: [101, 100], weights: &[20, 5] };
        assert_eq!(unequal.find_disagreement(), Some(([0b01, 0b10], 1)));
    }
}

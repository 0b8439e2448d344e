// SPDX-License-Identifier: Apache-2.0
pragma solidity 0.8.39;

import {UUPSUpgradeable} from "@openzeppelin/contracts/proxy/utils/UUPSUpgradeable.sol";

// For development and tests only: not audited, without upstream's storage layout, and with only those
// of its events that `dstack chain` reads.
// The interfaces are those of notes/kms.md section 17 and notes/epochs.md section 9.

struct Machine {
    address appId;
    bytes32 composeHash;
    address instanceId;
    bytes32 deviceId;
    bytes32 mrAggregated;
    bytes32 mrSystem;
    bytes32 osImageHash;
    string tcbStatus;
    string[] advisoryIds;
}

struct Wanted {
    bool isSet;
    uint256 value;
}

struct Question {
    Machine machine;
    bytes32 operation;
    Wanted appEpoch;
    Wanted rootEpoch;
    string teeVariant;
    bytes32 ticket;
}

struct Answer {
    bool allowed;
    string reason;
    string gatewayAppId;
    uint256 rootEpoch;
    bytes32 rootHash;
    uint256 appEpoch;
    uint256 latestRootEpoch;
    bytes32 latestRootHash;
}

enum List { Image, Measurement, Device, Compose, Ticket }

bytes4 constant EPOCH_AUTH = 0xc396c1b0;

function same(string memory a, string memory b) pure returns (bool) {
    return keccak256(bytes(a)) == keccak256(bytes(b));
}

function verdict(string memory objection) pure returns (bool, string memory) {
    return (bytes(objection).length == 0, objection);
}

function chosen(Wanted calldata wanted, uint256 current) pure returns (uint256) {
    return wanted.isSet ? wanted.value : current;
}

/// Allowlists behind a proxy, with two-step ownership.
abstract contract Lists is UUPSUpgradeable {
    address public owner;
    address public pendingOwner;
    bool internal upgradesDisabled;
    mapping(List => mapping(uint256 row => mapping(bytes32 => bool))) internal listed;

    event OwnershipTransferred(address indexed previousOwner, address indexed newOwner);
    event EpochPolicyChanged(bytes32 indexed policy, bytes32 indexed value, uint256 indexed epoch, bool enabled);

    error OwnableUnauthorizedAccount(address account);

    modifier onlyOwner() {
        if (msg.sender != owner) revert OwnableUnauthorizedAccount(msg.sender);
        _;
    }

    function transferOwnership(address to) external onlyOwner { pendingOwner = to; }

    function acceptOwnership() external {
        if (msg.sender != pendingOwner) revert OwnableUnauthorizedAccount(msg.sender);
        emit OwnershipTransferred(owner, msg.sender);
        (owner, pendingOwner) = (msg.sender, address(0));
    }

    function setFirstOwner(address first) internal onlyProxy {
        require(owner == address(0) && first != address(0), "Invalid owner address");
        owner = first;
        emit OwnershipTransferred(address(0), first);
    }

    function set(List list, uint256 row, bytes32 value, bool on) internal onlyOwner { listed[list][row][value] = on; }

    function _authorizeUpgrade(address) internal view override onlyOwner {
        require(!upgradesDisabled, "Upgrades are permanently disabled");
    }
}

/// The rules that hold in all epochs. Inherited last, so that an upgrade only appends storage.
abstract contract Restrictions is Lists {
    bool internal needsTicket;
    bool internal needsVariant;
    string[] private variants;

    function allowAnyTeeVariant() external view returns (bool) { return !needsVariant; }
    function setAllowAnyTeeVariant(bool any) external onlyOwner { needsVariant = !any; }
    function setAllowedTeeVariants(string[] memory names) external onlyOwner { variants = names; }

    function lacksTicket(Question calldata q) internal view returns (bool) {
        return needsTicket && !listed[List.Ticket][0][q.ticket];
    }

    function variantObjection(Question calldata q) internal view returns (string memory) {
        for (uint256 i; i < variants.length; i++) if (same(variants[i], q.teeVariant)) return "";
        return needsVariant ? "TEE variant not allowed" : "";
    }
}
